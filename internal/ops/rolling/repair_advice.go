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
	lines := []string{"nothing was changed, because " + errNoIntactCopy.Error() + "."}
	for _, m := range o.Members {
		switch {
		case m.Role != cluster.RoleData:
		case m.Data.IsDamaged():
			lines = append(lines, fmt.Sprintf("Damaged on %s: %s.", m.Name, m.Data.DamageText()))
		default:
			lines = append(lines, fmt.Sprintf("%s has no known damage, but does not follow the primary now. Keep its data.", m.Name))
		}
	}
	backup, target := decideGoodBackup(o.Members, backups)
	switch {
	case listErr != nil:
		lines = append(lines, fmt.Sprintf("No backup is available: %s.", listErr))
	case target == "":
		lines = append(lines, "No backup is known to be from before the damage: see pgha backup list.")
	default:
		primary, _ := o.Member(o.Leader)
		lines = append(lines, fmt.Sprintf("The last good backup is %s. To restore from it:", backup.Label))
		lines = append(lines, restoreCommands(primary.Data, target)...)
	}
	return strings.Join(append(lines, "The next steps: pgha help damaged-data"), "\n")
}

// decideGoodBackup returns the newest backup without the damage, and the target with which a restore uses it, or "".
// A restore avoids backups with wrong checksums by itself. Damage that a backup cannot notice needs an earlier target.
func decideGoodBackup(members []switchover.Member, backups []api.Backup) (good api.Backup, target string) {
	var isSilent bool
	var lastIntact time.Time
	for _, m := range members {
		if m.Data.IsDamagedSilently() && (!isSilent || m.Data.Intact.Before(lastIntact)) {
			isSilent, lastIntact = true, m.Data.Intact
		}
	}
	for _, b := range backups {
		if !b.Damaged && b.Ended.After(good.Ended) && (!isSilent || b.Ended.Before(lastIntact)) {
			good = b
		}
	}
	later := slices.DeleteFunc(slices.Clone(backups), func(b api.Backup) bool { return b.Damaged || !b.Ended.After(good.Ended) })
	switch {
	case good.Label == "":
		return good, ""
	case len(later) == 0:
		return good, "latest"
	}
	next := slices.MinFunc(later, func(a, b api.Backup) int { return a.Started.Compare(b.Started) })
	return good, next.Started.UTC().Format(time.RFC3339)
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
