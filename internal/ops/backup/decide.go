package backup

import (
	"regexp"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// observation is the cluster state that is collected before a backup.
type observation struct {
	switchover.Observation
	nodes     map[string]State // reachable data nodes, by name
	restoring *api.Restoring   // nil unless a restore is in progress
	clocks    clocks.Survey
}

// decideNode chooses the node that takes the backup. A replica saves the primary the I/O, but must be in sync and reach the
// primary, where every backup starts and stops. A node with damaged data is chosen only if no other can serve.
func decideNode(o observation, from string) (string, error) {
	for _, m := range o.Members {
		if o.nodes[m.Name].Running {
			return "", cluster.Errorf(cluster.CodeConflict, "a backup is already running on %s: wait until it has finished", m.Name)
		}
	}
	primary, reachable := o.nodes[o.Leader]
	leader, _ := o.Member(o.Leader)
	switch {
	case o.restoring != nil && !o.restoring.Serves:
		return "", cluster.Errorf(cluster.CodeConflict, "%s has not finished, and a full backup follows automatically: see pgha status",
			o.restoring.What)
	case o.Leader == "":
		return "", cluster.Errorf(cluster.CodeConflict, "there is no primary, and a backup needs one: see pgha status")
	case !reachable:
		return "", cluster.Errorf(cluster.CodeUnavailable,
			"the primary %s does not report its backup status: see pgha status", o.Leader)
	case !primary.On:
		return "", cluster.Errorf(cluster.CodeConflict, "backups are off: pgha backup on")
	case from == fromPrimary && !leader.Data.IsDamaged():
		return o.Leader, nil
	}
	for _, m := range o.Members {
		s := o.nodes[m.Name]
		follows := m.Postgres == api.Replica && m.Streaming && (m.Sync || o.Async)
		knowsTime := o.clocks.Decide(m.Name).State != clocks.Wrong
		if follows && knowsTime && s.On && s.AsksPrimary && m.Maintenance == nil && !m.Data.IsDamaged() {
			return m.Name, nil
		}
	}
	return o.Leader, nil
}

// leavesBackupToOthers reports whether a node with a local repository is damaged, while another such node runs and is intact.
func leavesBackupToOthers(w node.World, repoNodes []string, name string) bool {
	return w.Data[name].IsDamaged() && slices.ContainsFunc(repoNodes, func(other string) bool {
		m, _ := w.View.Member(other)
		return patroni.IsRunningState(m.State) && !w.Data[other].IsDamaged()
	})
}

// spaceForBackup estimates the size of the next backup, with a 15% margin.
func spaceForBackup(databaseSize int64, backups []pgbackrest.Backup, full bool) int64 {
	// Assume the size of the largest backup of this type or, without any backup, of the uncompressed database.
	var largest, largestFull int64
	for _, b := range backups {
		if b.Full {
			largestFull = max(largestFull, b.StoredSize)
		} else {
			largest = max(largest, b.StoredSize)
		}
	}
	if full || largest == 0 {
		largest = largestFull
	}
	if largest == 0 {
		largest = databaseSize
	}
	return largest + largest/100*15
}

func noSpaceError(need, free int64) error {
	return cluster.Errorf(cluster.CodeConflict, "the backup needs about %s, but only %s is free: "+
		"free up space or shorten the retention",
		config.FormatBytes(uint64(need)), config.FormatBytes(uint64(free)))
}

// explainRepoFull adds the cause to a backup error if the repository has no space for one WAL segment. pgBackRest only names the
// file that it could not write.
func explainRepoFull(err error, free int64, segment uint64) error {
	if free < 0 || uint64(free) >= segment {
		return err
	}
	return cluster.Errorf(cluster.CodeConflict, "the repository is full, with %s free: free up space or shorten the retention (%v)",
		config.FormatBytes(uint64(free)), err)
}

// maxUnarchived limits rearchiving to 2 GB of WAL when the lost primary's archive position is unknown.
const maxUnarchived = 128

var walFileRE = regexp.MustCompile(`^[0-9A-F]{24}$`)

// walSortKey orders WAL files by position, then by timeline: a timeline starts in the segment in which it forks from its parent.
func walSortKey(name string) string { return name[8:] + name[:8] }

// decideUnarchived returns the files in a replica's pg_wal that it must archive after promotion. PostgreSQL marks received WAL as
// archived, although the primary may be lost before archiving it. last is the newest file known to be archived, or "". Archiving
// a file twice is harmless.
func decideUnarchived(marked, present []string, last string) []string {
	var wal, histories []string
	exists := make(map[string]bool, len(present)) // there may be tens of thousands, and a promotion waits
	for _, name := range present {
		exists[name] = true
	}
	for _, name := range marked {
		switch {
		case !exists[name]:
		case walFileRE.MatchString(name):
			wal = append(wal, name)
		case strings.HasSuffix(name, ".history"): // small, and restores need it
			histories = append(histories, name)
		}
	}
	slices.SortFunc(wal, func(a, b string) int { return strings.Compare(walSortKey(a), walSortKey(b)) })
	// A companion file such as NAME.backup is archived after its WAL segment.
	last, _, _ = strings.Cut(last, ".")
	if walFileRE.MatchString(last) {
		wal = slices.DeleteFunc(wal, func(name string) bool { return walSortKey(name) <= walSortKey(last) })
	} else {
		wal = wal[max(0, len(wal)-maxUnarchived):]
	}
	slices.Sort(histories)
	return append(histories, wal...)
}
