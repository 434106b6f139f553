package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/pg/pgbackrest"
)

// A new history gets the first number of which PostgreSQL finds no history file, in the store
// or beside its WAL. One that another history had already, as while backups were off, would
// have the replicas and the store take the two for one, and Patroni promotes none below the
// highest that it has seen.

// numberTaken is what stands in place of a history whose number is not free.
const numberTaken = pgdata.TimelinePlaceholder

// takenBy is the highest number that a timeline of the cluster has had, as far as this node
// knows. The living data need not have been promoted here.
func (r *Restores) takenBy(ctx context.Context) (highest uint32) {
	w := r.n.World()
	for _, e := range w.View.History { // each is the end of one
		highest = max(highest, uint32(max(e.Timeline, 0))+1)
	}
	if c := r.course.Known(); c != nil {
		for _, t := range c.Turns {
			highest = max(highest, t.From, t.To)
		}
		if c.Now != nil {
			highest = max(highest, c.Now.From)
		}
	}
	data := r.n.Config.Postgres.DataDir
	if control, err := r.control(ctx); err == nil { // it may just be overwritten
		highest = max(highest, control.Timeline)
	}
	known, _ := histories(data) // there may be none
	return max(highest, slices.Max(append(known, 0)))
}

// histories are the timelines of which a data directory has the history.
func histories(data string) (all []uint32, err error) {
	files, err := filepath.Glob(filepath.Join(data, walDir, "*.history"))
	if err != nil {
		return nil, fmt.Errorf("look for timelines: %w", err)
	}
	for _, file := range files {
		text, err := fsx.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("look for timelines: %w", err)
		}
		n, err := strconv.ParseUint(filepath.Base(file)[:8], 16, 32)
		if err == nil && string(text) != numberTaken {
			all = append(all, uint32(n))
		}
	}
	return all, nil
}

func historyFile(data string, timeline uint32) string {
	return filepath.Join(data, walDir, fmt.Sprintf("%08X.history", timeline))
}

// reserve keeps a server that follows a timeline from giving a number up to p.taken to its own.
func (p Place) reserve(follows uint32) error {
	for t := follows + 1; t <= p.taken; t++ {
		file := historyFile(p.data(), t)
		if _, err := os.Lstat(file); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := fsx.WriteFile(file, []byte(numberTaken), 0o600, p.UID, p.GID); err != nil {
			return fmt.Errorf("keep the number of timeline %d: %w", t, err)
		}
	}
	return nil
}

// release removes what [Place.reserve] has written.
func (p Place) release() error {
	files, err := filepath.Glob(filepath.Join(p.data(), walDir, "*.history"))
	for _, file := range files {
		text, readErr := fsx.ReadFile(file)
		if err = errors.Join(err, readErr); readErr == nil && string(text) == numberTaken {
			err = errors.Join(err, fsx.Remove(file))
		}
	}
	if err != nil {
		return fmt.Errorf("forget the numbers of other timelines: %w", err)
	}
	return nil
}

// decideOwn says whether data that was moved aside on a timeline can go on: a way back that was
// cut off may have begun a history there whose number another one has got since. The store
// would take them for one.
func decideOwn(left uint32, own map[uint32]pgbackrest.Fork, stored pgbackrest.Archive) bool {
	for t, fork := range own {
		if other, there := stored.Forks[t]; t > left && there && other != fork {
			return false
		}
	}
	return true
}

// mayGoOn is [decideOwn] for data on this node.
func (r *Restores) mayGoOn(ctx context.Context, data string, left uint32) (bool, error) {
	all, err := histories(data)
	if err != nil {
		return false, err
	}
	own := map[uint32]pgbackrest.Fork{}
	for _, t := range all {
		if t <= left {
			continue
		}
		text, err := fsx.ReadFile(historyFile(data, t))
		if err != nil {
			return false, fmt.Errorf("look for timelines: %w", err)
		}
		if own[t], err = pgbackrest.ParseHistory(text); err != nil {
			return false, err
		}
	}
	e, off := r.engine()
	if len(own) == 0 || off != nil {
		return true, nil
	}
	info, err := e.Info(ctx)
	if err != nil || len(info.Backups) == 0 {
		return err == nil, err
	}
	last := info.Backups[len(info.Backups)-1]
	stored, err := e.Archive(ctx, last.Repo, last.Archive)
	return decideOwn(left, own, stored), err
}
