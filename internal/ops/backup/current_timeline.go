package backup

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"pgha/internal/pg/pgbackrest"
)

// historyTimeout limits the search for a timeline's history, because the disk may be filling meanwhile.
const historyTimeout = 20 * time.Second

// findAbandoned returns [deletionFacts.abandoned] for the backups of one repository, whose suspects are marked as damaged.
func (m *Manager) findAbandoned(ctx context.Context, engine Engine, backups []pgbackrest.Backup) []string {
	major := fmt.Sprint(m.n.Config.PGMajor(), "-")
	var archive string
	for _, b := range backups {
		if strings.HasPrefix(b.Archive, major) {
			archive = b.Archive
		}
	}
	lister, ok := engine.(archiveLister)
	if !ok || archive == "" {
		return nil
	}
	w := m.n.World()
	leader, _ := w.View.Member(w.View.Leader)
	timeline := uint32(leader.Timeline)
	if w.Restoring != nil { // neither Patroni nor the repository may know the new timeline yet
		return decideAbandoned(backups, archive, math.MaxUint32, pgbackrest.Archive{})
	}
	repos := []int{backups[0].Repo}
	if v, _ := m.settings.get(); v.usesLocalRepos() { // WAL bypasses a full disk, so only the other repository may have the history
		repos = append(repos, localRepoCount+1-repos[0])
	}
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	var history pgbackrest.Archive
	for _, repo := range repos {
		if _, known := history.Forks[timeline]; known || hasFullOn(backups, archive, timeline) {
			break
		}
		stored, _ := lister.Archive(ctx, repo, archive) // decideAbandoned handles an unknown history
		history = history.Union(stored)
	}
	return decideAbandoned(backups, archive, timeline, history)
}

func hasFullOn(backups []pgbackrest.Backup, archive string, timeline uint32) bool {
	return slices.ContainsFunc(backups, func(b pgbackrest.Backup) bool {
		return isGoodFull(b) && b.Archive == archive && b.To.Timeline == timeline
	})
}

// decideAbandoned returns the labels of the backups that are not known to lead to a timeline of an archive. Timeline 0 stands for the
// newest. If the history is unknown, the oldest good backup has the best chance to precede the fork.
func decideAbandoned(backups []pgbackrest.Backup, archive string, timeline uint32, history pgbackrest.Archive) (labels []string) {
	current := slices.DeleteFunc(slices.Clone(backups), func(b pgbackrest.Backup) bool { return b.Archive != archive })
	if timeline == 0 {
		timeline = history.NewestTimeline(current)
	}
	_, known := history.Forks[timeline]
	switch {
	case known:
		current = history.PathTo(timeline).Backups(current)
	case hasFullOn(current, archive, timeline):
		current = slices.DeleteFunc(current, func(b pgbackrest.Backup) bool { return b.To.Timeline != timeline })
	default:
		current = current[:slices.IndexFunc(current, isGoodFull)+1]
	}
	for _, b := range backups {
		if !slices.ContainsFunc(current, func(other pgbackrest.Backup) bool { return other.Label == b.Label }) {
			labels = append(labels, b.Label)
		}
	}
	return labels
}
