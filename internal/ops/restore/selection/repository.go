package selection

import (
	"context"

	"pgha/internal/pg/pgbackrest"
)

// Repository accesses a backup repository. [pgbackrest.Runner] implements it.
type Repository interface {
	Info(ctx context.Context) (pgbackrest.Info, error)
	Archive(ctx context.Context, repo int, archive string) (pgbackrest.Archive, error)
	Tablespaces(ctx context.Context, repo int, label string) ([]pgbackrest.Tablespace, error)
	Restore(ctx context.Context, o pgbackrest.RestoreOptions, progress pgbackrest.Progress) error
	Verify(ctx context.Context, repo int) error
	Get(ctx context.Context, repo int, name, to string) error
	GetFor(ctx context.Context, dataDir string, repo int, name, to string) error
	Push(ctx context.Context, file string) error
	StoreEvidence(ctx context.Context, e pgbackrest.Evidence) error
}
