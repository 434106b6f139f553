package otherwriter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/stall"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// A later generation in the repository normally replaces this cluster, which was presumed lost. If this cluster kept archiving when that
// generation began, it was not lost, and the generation is a rival: a copy of a node, for example, has started it.

const (
	// keyRivals, followed by a generation's ID, records a verdict of [selffence.DecideRival]. The WAL that proved it will expire.
	keyRivals = "rivals/"
	// rivalStallLimit limits the time without progress. The total time has no limit, because the list of WAL grows with the archive.
	rivalStallLimit = 10 * time.Minute
)

// decideKeptArchiving reports whether this cluster was archiving without a pause when a later generation began. timeline is this
// cluster's, and at is the start of that generation.
func decideKeptArchiving(a pgbackrest.Archive, timeline uint32, at, now time.Time) bool {
	var times []time.Time
	for s, archived := range a.Segments {
		if s.Timeline <= timeline { // a new generation takes a higher timeline
			times = append(times, archived)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	next, _ := slices.BinarySearchFunc(times, at, time.Time.Compare)
	switch {
	case len(times) == 0:
		return false
	case next == 0:
		// The WAL of that time has expired. Hosts that were lost would have found the generation right after their start, instead
		// of archiving for an hour.
		return times[len(times)-1].Sub(times[0]) > time.Hour
	case next == len(times): // nothing was archived since
		return now.Sub(times[next-1]) <= pgbackrest.MaxPause
	}
	return times[next].Sub(times[next-1]) <= pgbackrest.MaxPause
}

// isRival applies [selffence.DecideRival] to a generation in the repository.
func (d *Detector) isRival(ctx context.Context, store recoverybundle.Attacher, g selffence.Generation) (bool, error) {
	engine, ok := store.(interface {
		repository.Engine
		repository.ArchiveLister
	})
	if !ok || g.TookOver || !g.Replaces(d.generation()) {
		return false, nil
	}
	etcd, err := d.n.Etcd()
	if err != nil {
		return false, err
	}
	ctx, cancel := stall.WithLimit(ctx, rivalStallLimit)
	defer cancel()
	key := d.settings.EtcdKey(keyRivals + g.ID)
	verdict, err := etcd.Get(ctx, key)
	if err != nil {
		return false, err
	}
	if verdict.Count > 0 {
		return true, nil // an earlier check has found it to be a rival
	}
	archive, err := currentArchive(ctx, engine, repository.External)
	if err != nil {
		return false, err
	}
	stored, err := engine.Archive(ctx, repository.External, archive)
	if err != nil {
		return false, err
	}
	timeline := pgdata.NewestTimeline(d.n.Config.Postgres.DataDir)
	if timeline == 0 { // none of the archived WAL would count as this cluster's, which would then stop
		return false, fmt.Errorf("%s has no readable WAL", d.n.Config.Postgres.DataDir)
	}
	if !selffence.DecideRival(g, decideKeptArchiving(stored, timeline, g.At, dates.Now(d.n))) {
		return false, nil
	}
	_, err = etcd.Put(ctx, key, "true")
	return true, err
}

// currentArchive returns the archive of a repository's last backup.
func currentArchive(ctx context.Context, engine repository.Engine, repo int) (string, error) {
	info, err := repository.ReadInfo(ctx, engine, repo)
	if err != nil {
		return "", err
	}
	if len(info.Backups) == 0 {
		return "", errors.New("the repository has no backup")
	}
	return info.Backups[len(info.Backups)-1].Archive, nil
}

// reportRival raises the alarm, or clears it for nil.
func (d *Detector) reportRival(g *selffence.Generation) {
	var err error
	if g != nil {
		err = fmt.Errorf("%s or a copy of it began generation %d at %s and has written to the backup repository, "+
			"so a restore may return its data", g.By, g.Number, g.At.Local().Format(time.DateTime))
	}
	const remedy = "power that host off, then run pgha backup on with a new path (pgha help vm-backups)"
	d.n.RecordCondition(api.Condition{Code: api.CodeRivalGeneration, Remedy: remedy}, err)
}
