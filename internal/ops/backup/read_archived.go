package backup

import (
	"context"
	"errors"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/internal/pg/pgbackrest"
)

// ReadArchived returns a small file of the WAL archive, such as a timeline's history.
func (m *Manager) ReadArchived(ctx context.Context, name string) ([]byte, error) {
	if v, _ := m.settings.get(); !v.On {
		return nil, errors.New("backups are off")
	}
	path := filepath.Join(m.n.Paths.BackupRun(), name)
	defer func() { _ = fsx.Remove(path) }()
	if err := m.runner(m.n.Paths.BackupConf()).GetFor(ctx, m.n.Config.Postgres.DataDir, pgbackrest.AnyRepo, name, path); err != nil {
		return nil, err
	}
	return fsx.ReadFile(path)
}
