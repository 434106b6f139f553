package repository

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"pgha/internal/base/fsx"
	"pgha/internal/pg/pgbackrest"
)

// Reader reads the repositories.
type Reader struct {
	pgbackrest.Runner
	localRepo int // the number of this node's repository, or 0
}

// Info lists the repositories, this node's own first.
func (r Reader) Info(ctx context.Context) (pgbackrest.Info, error) {
	info, err := r.Runner.Info(ctx)
	slices.SortStableFunc(info.Repos, func(a, b pgbackrest.RepoInfo) int {
		switch r.localRepo {
		case a.Number:
			return -1
		case b.Number:
			return 1
		}
		return 0
	})
	return info, err
}

// LocalFirstReader returns a Reader that prefers this node's repository.
func (a *Access) LocalFirstReader(r pgbackrest.Runner) Reader {
	v, _ := a.settings.Get()
	return Reader{Runner: r, localRepo: v.RepoNumber(a.n.Config.Name)}
}

// ReadArchived returns a small file of the WAL archive, such as a timeline's history.
func (a *Access) ReadArchived(ctx context.Context, name string) ([]byte, error) {
	if v, _ := a.settings.Get(); !v.On {
		return nil, errors.New("backups are off")
	}
	path := filepath.Join(a.n.Paths.BackupRun(), name)
	defer func() { _ = fsx.Remove(path) }()
	if err := a.Runner(a.n.Paths.BackupConf()).GetFor(ctx, a.n.Config.Postgres.DataDir, pgbackrest.AnyRepo, name, path); err != nil {
		return nil, err
	}
	return fsx.ReadFile(path)
}
