package deletion

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// unknownTimeline has neither a history nor backups.
const unknownTimeline = math.MaxUint32

// lineage tells which backups lead to the current timeline.
type lineage struct {
	archive  string             // of the running major version; "" if that has no backup
	timeline uint32             // the primary's; 0, without a primary, stands for the newest
	history  pgbackrest.Archive // where the timelines fork
}

// findLineage returns the lineage for the backups of one repository, whose suspects are marked as damaged. outlines has its archives.
func (del *Deleter) findLineage(
	ctx context.Context, reader outlineReader, backups []pgbackrest.Backup, outlines map[string]pgbackrest.Archive,
) (l lineage) {
	major := fmt.Sprint(del.n.Config.PGMajor(), "-")
	for _, b := range backups {
		if strings.HasPrefix(b.Archive, major) {
			l.archive = b.Archive
		}
	}
	w := del.n.World()
	if w.RestoreUnfinished() { // neither Patroni nor the repository may know the new timeline yet
		l.timeline = unknownTimeline
		return l
	}
	leader, _ := w.View.Member(w.View.Leader)
	l.timeline, l.history = uint32(leader.Timeline), outlines[l.archive]
	v, _ := del.settings.Get()
	_, hasHistory := l.history.Forks[l.timeline]
	needsHistory := !hasHistory && l.archive != "" && !l.hasOwnFull(backups)
	if !needsHistory || !v.UsesLocalRepos() {
		return l
	}
	// WAL bypasses a full disk, so only the other repository may have the history.
	otherRepo := settings.LocalRepoCount + 1 - backups[0].Repo // 2 for 1, and 1 for 2
	if v.Disks[otherRepo-1] == "" {
		return l
	}
	other, err := readOutline(ctx, reader, otherRepo, l.archive)
	if err != nil {
		l.timeline = unknownTimeline
	}
	l.history = l.history.Union(other)
	return l
}

// hasOwnFull reports whether a good full backup was taken on the timeline itself.
func (l lineage) hasOwnFull(backups []pgbackrest.Backup) bool {
	return slices.ContainsFunc(backups, func(b pgbackrest.Backup) bool {
		return isGoodFull(b) && b.Archive == l.archive && b.To.Timeline == l.timeline
	})
}

// decideNeeded returns the labels of the backups that keep the current timeline restorable.
func decideNeeded(backups []pgbackrest.Backup, l lineage) (labels []string) {
	if l.archive == "" {
		return nil
	}
	current := slices.DeleteFunc(slices.Clone(backups), func(b pgbackrest.Backup) bool { return b.Archive != l.archive })
	if l.timeline == 0 {
		l.timeline = l.history.NewestTimeline(current)
	}
	if _, known := l.history.Forks[l.timeline]; known {
		return lastGood(l.history.PathTo(l.timeline).Backups(current))
	}
	if l.hasOwnFull(current) {
		return lastGood(slices.DeleteFunc(current, func(b pgbackrest.Backup) bool { return b.To.Timeline != l.timeline }))
	}
	// Without its history, the current timeline may have forked from any other at any point. Keep the oldest good full backup of each
	// timeline: if any backup precedes the fork, that one does.
	seen := map[uint32]bool{}
	for _, b := range current {
		if isGoodFull(b) && !seen[b.To.Timeline] {
			seen[b.To.Timeline] = true
			labels = append(labels, b.Label)
		}
	}
	return labels
}
