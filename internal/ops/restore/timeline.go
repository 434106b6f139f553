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

// PostgreSQL gives a new timeline the first ID without a history file in the repository or pg_wal. That ID may have been used
// before, for example while backups were off. Replicas and the repository would then confuse the two timelines, and Patroni
// promotes no node below the highest timeline that it has seen.

// timelinePlaceholder is the content of a history file that only reserves an ID.
const timelinePlaceholder = pgdata.TimelinePlaceholder

// highestTimeline returns the cluster's highest timeline ID known to this node. The promotion may have happened on another node.
func (m *Manager) highestTimeline(ctx context.Context) (highest uint32) {
	w := m.n.World()
	for _, e := range w.View.History { // each entry ends a timeline
		highest = max(highest, uint32(max(e.Timeline, 0))+1)
	}
	if c := m.state.Cached(); c != nil {
		for _, t := range c.Forks {
			highest = max(highest, t.From, t.To)
		}
		if c.Current != nil {
			highest = max(highest, c.Current.StoppedTimeline, c.Current.ReservedTimeline)
		}
	}
	data := m.n.Config.Postgres.DataDir
	if control, err := m.readControl(ctx); err == nil { // an overwrite may be in progress
		highest = max(highest, control.Timeline)
	}
	known, _ := listTimelines(data) // there may be none
	return max(highest, slices.Max(append(known, 0)))
}

// listTimelines returns the timelines with a real history file in a data directory.
func listTimelines(data string) (all []uint32, err error) {
	files, err := listDir(filepath.Join(data, walDir), "*.history")
	if err != nil {
		return nil, fmt.Errorf("list timelines: %w", err)
	}
	for _, file := range files {
		text, err := fsx.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("list timelines: %w", err)
		}
		n, err := strconv.ParseUint(filepath.Base(file)[:8], 16, 32)
		if err == nil && string(text) != timelinePlaceholder {
			all = append(all, uint32(n))
		}
	}
	return all, nil
}

func historyFile(data string, timeline uint32) string {
	return filepath.Join(data, walDir, fmt.Sprintf("%08X.history", timeline))
}

// reserveTimelines writes placeholders so that a recovery along parent picks an ID above p.highestTimeline.
func (w Workspace) reserveTimelines(parent uint32) error {
	for t := parent + 1; t <= w.highestTimeline; t++ {
		file := historyFile(w.dataDir(), t)
		if _, err := os.Lstat(file); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := fsx.WriteFile(file, []byte(timelinePlaceholder), 0o600, w.UID, w.GID); err != nil {
			return fmt.Errorf("reserve timeline %d: %w", t, err)
		}
	}
	return nil
}

// releaseTimelines removes the placeholders of [Workspace.reserveTimelines].
func (w Workspace) releaseTimelines() error {
	files, err := filepath.Glob(filepath.Join(w.dataDir(), walDir, "*.history"))
	for _, file := range files {
		text, readErr := fsx.ReadFile(file)
		err = errors.Join(err, readErr)
		if readErr == nil && string(text) == timelinePlaceholder {
			err = errors.Join(err, fsx.Remove(file))
		}
	}
	if err != nil {
		return fmt.Errorf("release the reserved timelines: %w", err)
	}
	return nil
}

// decideResumable reports whether former data can be resumed. An interrupted undo may have begun a timeline there whose ID has
// since been reused, and the repository would confuse the two.
func decideResumable(stoppedOn uint32, local map[uint32]pgbackrest.Fork, stored pgbackrest.Archive) bool {
	for t, fork := range local {
		if other, ok := stored.Forks[t]; t > stoppedOn && ok && other != fork {
			return false
		}
	}
	return true
}

// canResumeFormer applies [decideResumable] to data on this node.
func (m *Manager) canResumeFormer(ctx context.Context, data string, stoppedOn uint32) (bool, error) {
	all, err := listTimelines(data)
	if err != nil {
		return false, err
	}
	local := map[uint32]pgbackrest.Fork{}
	for _, t := range all {
		if t <= stoppedOn {
			continue
		}
		text, err := fsx.ReadFile(historyFile(data, t))
		if err != nil {
			return false, fmt.Errorf("list timelines: %w", err)
		}
		local[t], err = pgbackrest.ParseHistory(text)
		if err != nil {
			return false, err
		}
	}
	e, engineErr := m.engine()
	if len(local) == 0 || engineErr != nil {
		return true, nil
	}
	info, err := e.Info(ctx)
	if err != nil || len(info.Backups) == 0 {
		return err == nil, err
	}
	last := info.Backups[len(info.Backups)-1]
	stored, err := e.Archive(ctx, last.Repo, last.Archive)
	return decideResumable(stoppedOn, local, stored), err
}
