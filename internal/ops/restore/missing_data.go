package restore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/internal/pg/patroni"
)

// A restore needs only its repository. These functions stand in for what a deleted data directory or a new disk lacks.

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// isEmptyData reports whether a data directory is absent or holds nothing but an empty lost+found.
func isEmptyData(dir string) bool {
	entries, err := os.ReadDir(dir)
	if len(entries) == 1 && entries[0].Name() == "lost+found" {
		entries, err = os.ReadDir(filepath.Join(dir, entries[0].Name()))
	}
	return len(entries) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist))
}

// hasDatabase reports whether this node's data directory holds more than remains. When in doubt it returns true.
func (m *Manager) hasDatabase() bool {
	info, err := patroni.InspectDataDir(m.n.Config.Postgres.DataDir)
	return err != nil || info.State == patroni.DataDirValid && info.Lacks == ""
}

// makeParents creates the missing directories above the workspace and the data directory. Existing ones stay as they are.
func (w Workspace) makeParents() error {
	parent := filepath.Dir(w.Dir)
	if !isMissing(parent) {
		return nil
	}
	if above := filepath.Dir(parent); isMissing(above) {
		if err := fsx.MakeDir(above, 0o711, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return err
		}
	}
	return fsx.MakeDir(parent, 0o750, w.UID, w.GID)
}

// makeDataDir gives a node without data an empty data directory. On a new disk, PostgreSQL's user cannot create one.
func (m *Manager) makeDataDir() error {
	w, dir := m.workspace(besideName), m.n.Config.Postgres.DataDir
	if err := w.makeParents(); err != nil {
		return err
	}
	_ = fsx.Remove(filepath.Join(dir, "lost+found")) // empty, if it exists; pg_basebackup would refuse the directory
	return fsx.MakeDir(dir, 0o700, w.UID, w.GID)
}

// allowDelta lets pgBackRest overwrite remains. It refuses a directory with files unless it recognizes a database or its own copy.
func (w Workspace) allowDelta() error {
	if !isMissing(filepath.Join(w.dataDir(), "PG_VERSION")) {
		return nil
	}
	return fsx.WriteFile(filepath.Join(w.dataDir(), "backup.manifest"), nil, 0o600, w.UID, w.GID)
}

// archivedTimeline returns the timeline of the repository's latest state, or 0 if it has none.
func (m *Manager) archivedTimeline(ctx context.Context) uint32 {
	plan, err := m.planRecovery(ctx, Target{ArchiveEnd: true})
	if err != nil {
		return 0 // an earlier target may still be restorable
	}
	return plan.first().timeline
}
