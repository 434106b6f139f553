package rolling

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/datacheck"
	"pgha/internal/pg/sqladmin"
)

// restoreAdvice explains why no node can repair the primary, and how a backup can.
func restoreAdvice(o switchover.Observation, backups []api.Backup, listErr error) string {
	var lines []string
	for _, m := range o.Members {
		switch {
		case m.Role != cluster.RoleData:
		case m.Data.IsDamaged():
			lines = append(lines, fmt.Sprintf("Damaged on %s: %s.", m.Name, m.Data.DamageText()))
		case !m.Reachable:
			lines = append(lines, fmt.Sprintf("%s has no known damage, but does not answer. Start it, and repeat the command.", m.Name))
		default:
			lines = append(lines, fmt.Sprintf("%s has no known damage, but does not follow the primary now. Keep its data.", m.Name))
		}
	}
	primary, _ := o.Member(o.Leader)
	switch backup, target := decideGoodBackup(o.Members, backups); {
	case listErr != nil:
		lines = append(lines, fmt.Sprintf("No backup is available: %s.", listErr))
	case target == "":
		lines = append(lines, "There is no backup without damaged pages.")
	case isSuspect(o.Members, backup):
		lines = append(lines, fmt.Sprintf("No backup is known to be from before the damage. To try the oldest, %s:", backup.Label))
		lines = append(lines, restoreCommands(primary.Data, target)...)
	default:
		lines = append(lines, fmt.Sprintf("The last good backup is %s. To restore from it:", backup.Label))
		lines = append(lines, restoreCommands(primary.Data, target)...)
	}
	return strings.Join(append(lines, "The next steps: pgha help damaged-data"), "\n")
}

func isSuspect(members []switchover.Member, backup api.Backup) bool {
	return slices.ContainsFunc(members, func(m switchover.Member) bool { return m.Data.MayTaint(backup.Ended) })
}

// decideGoodBackup returns the newest backup without the damage, or else the oldest, and the latest target with which a restore uses
// it. A restore avoids backups with wrong checksums by itself. If there are no others, the target is "".
func decideGoodBackup(members []switchover.Member, backups []api.Backup) (good api.Backup, target string) {
	backups = slices.DeleteFunc(slices.Clone(backups), func(b api.Backup) bool { return b.Damaged })
	slices.SortFunc(backups, func(a, b api.Backup) int { return a.Ended.Compare(b.Ended) })
	for i, b := range backups {
		if i > 0 && isSuspect(members, b) {
			// Backups may follow each other within a second.
			at := slices.MaxFunc([]time.Time{b.Started, good.RestorableFrom()}, time.Time.Compare)
			return good, at.UTC().Format(time.RFC3339)
		}
		good, target = b, "latest"
	}
	return good, target
}

// restoreCommands restores single tables if they are all that is damaged beyond indexes, and otherwise the whole cluster.
func restoreCommands(state api.DataState, target string) (commands []string) {
	const maxTables = 10
	whole := "  pgha restore --to " + target
	for _, f := range state.Damage {
		if f.Kind != datacheck.KindTable && f.Kind != datacheck.KindIndex {
			return []string{whole}
		}
		command := api.Printable(whole + " --database " + sqladmin.QuoteShell(f.Database) + " --table " + sqladmin.QuoteShell(f.Name))
		if f.Kind == datacheck.KindTable && !slices.Contains(commands, command) {
			commands = append(commands, command)
		}
	}
	if len(commands) == 0 || len(commands) > maxTables {
		return []string{whole}
	}
	return commands
}
