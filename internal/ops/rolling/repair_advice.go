package rolling

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/datacheck"
	"pgha/internal/pg/patroni"
)

// restoreFacts are the inputs of [restoreAdvice].
type restoreFacts struct {
	switchover.Observation
	history    []patroni.HistoryEntry
	writesWait bool
	backups    []api.Backup
	listErr    error
}

// restoreAdvice explains why no node can repair the primary, and how a backup can.
func restoreAdvice(f restoreFacts) string {
	var lines []string
	for _, m := range f.Members {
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
	primary, _ := f.Member(f.Leader)
	if slices.ContainsFunc(primary.Data.Damage, func(d datacheck.Finding) bool { return d.Fault == datacheck.ConflictingCommits }) {
		lines = append(lines, "The nodes disagree on a commit, and one may be intact. Before any restore: pgha help verification")
	}
	if f.writesWait {
		lines = append(lines, "In strict mode, the commits of a repair would wait for a replica. First, "+node.DisableStrictHint)
	}
	lines = append(lines, backupAdvice(f)...)
	return strings.Join(append(lines, "The next steps: pgha help damaged-data"), "\n")
}

// backupAdvice need not steer the choice of a backup: every restore prefers an unsuspected one, whatever its target.
func backupAdvice(f restoreFacts) []string {
	if f.listErr != nil {
		return []string{fmt.Sprintf("No backup is available: %s.", f.listErr)}
	}
	backups := slices.DeleteFunc(slices.Clone(f.backups), func(b api.Backup) bool { return b.Damaged })
	if len(backups) == 0 {
		return []string{"There is no backup without damaged pages."}
	}
	slices.SortFunc(backups, func(a, b api.Backup) int { return a.Ended.Compare(b.Ended) })
	source := "No backup is known to be from before the damage, so a restore may have it too."
	for _, b := range backups {
		if !b.IsSuspect() {
			source = fmt.Sprintf("The last good backup is %s.", b.Label)
		}
	}
	primary, _ := f.Member(f.Leader)
	earlier := decideEarlierTarget(f.Observation, f.history, backups[0].RestorableFrom())
	return append([]string{source}, restoreCommands(primary.Data.Damage, earlier)...)
}

// earlierTarget is a recovery target before any WAL that has spread the damage.
type earlierTarget struct {
	to    string // for --to
	event string // what happened then
}

// decideEarlierTarget returns the end of the WAL that an intact primary has written. That is the primary's promotion, if it was a
// replica when it was last found intact and shares its damage with no other node. Otherwise it is that verification.
// No restore reaches a time before oldest.
func decideEarlierTarget(o switchover.Observation, history []patroni.HistoryEntry, oldest time.Time) earlierTarget {
	primary, _ := o.Member(o.Leader)
	since, event := primary.Data.Intact, "the last verification without damage"
	if since.Before(oldest) {
		since, event = oldest, "the oldest backup"
	}
	i := slices.IndexFunc(history, func(e patroni.HistoryEntry) bool { return e.EndedAfter(since) })
	wasReplica := i == 0 || i > 0 && history[i-1].NewLeader != "" && history[i-1].NewLeader != primary.Name
	if !wasReplica || history[i].NewLeader != primary.Name || sharesDamage(primary, o.Members) {
		return earlierTarget{since.UTC().Truncate(time.Microsecond).Format(time.RFC3339Nano), event}
	}
	// The archive has the last file before a failover only on the new timeline.
	fork := history[i]
	position := fmt.Sprintf("lsn:%s@%d", wal.FormatLSN(fork.LSN), max(fork.Timeline+1, primary.Timeline))
	return earlierTarget{position, "the promotion of " + primary.Name}
}

// sharesDamage reports whether the primary may have received its damage from another member.
func sharesDamage(primary switchover.Member, members []switchover.Member) bool {
	isShared := func(f datacheck.Finding) bool {
		isSameFile := func(own datacheck.Finding) bool { return own.File == f.File }
		return f.SpreadsThroughWAL() && slices.ContainsFunc(primary.Data.Damage, isSameFile)
	}
	return slices.ContainsFunc(members, func(m switchover.Member) bool {
		return m.Name != primary.Name && slices.ContainsFunc(m.Data.Damage, isShared)
	})
}

// restoreCommands restores single tables if nothing else needs a restore, and otherwise the whole cluster.
func restoreCommands(damage []datacheck.Finding, earlier earlierTarget) []string {
	const maxTables = 10
	spreading := slices.DeleteFunc(slices.Clone(damage), func(f datacheck.Finding) bool { return !f.SpreadsThroughWAL() })
	needsWhole := slices.ContainsFunc(damage, func(f datacheck.Finding) bool {
		return f.Kind != datacheck.KindTable && f.Kind != datacheck.KindIndex && !f.IsInMap()
	})
	latest := tableCommands(damage, "latest")
	if needsWhole || len(latest) == 0 || len(latest) > maxTables {
		return clusterCommands(len(spreading) > 0, earlier)
	}
	lines := []string{"Stop the writes to these tables. This then restores them beside the live ones, and discards no write:"}
	lines = append(lines, latest...)
	if len(spreading) == 0 {
		return lines
	}
	lines = append(lines,
		"New rows may have overwritten the lost ones, in that restore too. Add the missing rows from the state at "+earlier.event+".",
		"That state lacks ALL later inserts, updates and deletes, so merge it, and do not replace a table with it:")
	return append(lines, tableCommands(spreading, earlier.to)...)
}

func clusterCommands(mayHaveSpread bool, earlier earlierTarget) []string {
	lines := []string{"This restores all databases, and discards only the rows of unlogged tables:", "  pgha restore --to latest"}
	if !mayHaveSpread {
		return lines
	}
	return append(lines,
		"The WAL may carry the damage into that restore. Read any missing rows from the state at "+earlier.event+".",
		"Without --beside, this would discard ALL later writes in all databases:",
		"  pgha restore --to "+earlier.to+" --beside")
}

func tableCommands(damage []datacheck.Finding, to string) (commands []string) {
	for _, f := range damage {
		table := " --database " + remedy.Quote(f.Database) + " --table " + remedy.Quote(f.Name)
		command := api.Printable("  pgha restore --to " + to + table)
		if f.Kind == datacheck.KindTable && !f.IsInMap() && !slices.Contains(commands, command) {
			commands = append(commands, command)
		}
	}
	return commands
}
