package backup

import (
	"regexp"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/pgbackrest"
)

// observation is what is looked at before a backup.
type observation struct {
	switchover.Observation
	nodes     map[string]State // by name: the data nodes that have answered
	restoring *api.Restoring   // nil: the cluster is not put back to another state
}

// decideNode names the node that makes the backup. A replica spares the primary the
// reading, but has to be in sync, and to reach the primary: PostgreSQL begins and ends
// each backup there.
func decideNode(o observation, from string) (string, error) {
	for _, m := range o.Members {
		if o.nodes[m.Name].Running {
			return "", cluster.Refusal(cluster.CodeConflict, "a backup runs on %s already: wait until it has ended", m.Name)
		}
	}
	primary, answers := o.nodes[o.Leader]
	switch {
	case o.restoring != nil && !o.restoring.Serves:
		return "", cluster.Refusal(cluster.CodeConflict, "%s is under way, and a full backup follows by itself: see pgha status", o.restoring.What)
	case o.Leader == "":
		return "", cluster.Refusal(cluster.CodeConflict, "there is no primary now, and a backup begins and ends there: see pgha status")
	case !answers:
		return "", cluster.Refusal(cluster.CodeUnavailable, "the pgha of the primary %s does not say whether it can make backups: see pgha status", o.Leader)
	case !primary.On:
		return "", cluster.Refusal(cluster.CodeConflict, "backups are off: pgha backup on")
	case from == fromPrimary:
		return o.Leader, nil
	}
	for _, m := range o.Members {
		s := o.nodes[m.Name]
		if m.Postgres == api.Replica && s.On && s.AsksPrimary && m.Streaming && (m.Sync || o.Async) && m.Maintenance == nil {
			return m.Name, nil
		}
	}
	return o.Leader, nil
}

// decideRoom says whether a disk has room for another backup, and 15 % more. If it has
// not, the backup that decideExpendable names is deleted, with those that need it:
// its label is returned. free is below zero for a store that does not tell.
func decideRoom(free, database int64, backups []pgbackrest.Backup, full bool) (remove string, err error) {
	// As large as the largest of its kind; without one, as if nothing could be compressed.
	var largest, largestFull int64
	for _, b := range backups {
		if b.Full {
			largestFull = max(largestFull, b.Stored)
		} else {
			largest = max(largest, b.Stored)
		}
	}
	if full || largest == 0 {
		largest = largestFull
	}
	if largest == 0 {
		largest = database
	}
	need := largest + largest/100*15
	if free < 0 || free >= need {
		return "", nil
	}
	if label := decideExpendable(backups); label != "" {
		gives := int64(0)
		for _, b := range backups {
			if b.Label == label || slices.Contains(b.Needs, label) {
				gives += b.Stored
			}
		}
		if free+gives >= need {
			return label, nil
		}
	}
	return "", cluster.Refusal(cluster.CodeConflict, "the backup would take about %s, and %s are free: make room, or keep backups for a shorter time",
		config.FormatBytes(uint64(need)), config.FormatBytes(uint64(free)))
}

// forWantOfRoom says why a backup has failed, if its store has no room for one WAL file:
// pgBackRest only names a file that it could not write.
func forWantOfRoom(err error, free int64, segment uint64) error {
	if free < 0 || uint64(free) >= segment {
		return err
	}
	return cluster.Refusal(cluster.CodeConflict, "the store is full, with %s free: make room, or keep backups for a shorter time (%v)", config.FormatBytes(uint64(free)), err)
}

// maxUnarchived bounds what is archived again when nobody knows where the lost primary
// had got to: 2 GB of WAL.
const maxUnarchived = 128

var walFile = regexp.MustCompile(`^[0-9A-F]{24}$`)

// place orders WAL files by where they are in the WAL: a timeline begins in the file in
// which it has left another.
func place(name string) string { return name[8:] + name[:8] }

// decideUnarchived names the files in a replica's pg_wal that it has to archive when it
// takes over. PostgreSQL marks what a replica receives as archived, as if the primary
// could not be lost before it has done that. last is the newest file that the primary was
// known to have archived; "": unknown. Who archives one twice does no harm.
func decideUnarchived(marked, present []string, last string) []string {
	var wal, histories []string
	there := make(map[string]bool, len(present)) // there may be tens of thousands, and a promotion waits
	for _, name := range present {
		there[name] = true
	}
	for _, name := range marked {
		switch {
		case !there[name]:
		case walFile.MatchString(name):
			wal = append(wal, name)
		case strings.HasSuffix(name, ".history"): // small, and without it no restore gets beyond
			histories = append(histories, name)
		}
	}
	slices.SortFunc(wal, func(a, b string) int { return strings.Compare(place(a), place(b)) })
	// What belongs to a WAL file, as NAME.backup, is archived after it.
	last, _, _ = strings.Cut(last, ".")
	if walFile.MatchString(last) {
		wal = slices.DeleteFunc(wal, func(name string) bool { return place(name) <= place(last) })
	} else {
		wal = wal[max(0, len(wal)-maxUnarchived):]
	}
	slices.Sort(histories)
	return append(histories, wal...)
}
