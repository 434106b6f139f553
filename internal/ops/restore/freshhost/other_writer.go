package freshhost

import (
	"context"
	"errors"

	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/message"
	"pgha/internal/pg/pgbackrest"
)

// listPresent lists the archive to which a cluster that still runs would write.
func (h FreshHost) listPresent(ctx context.Context, src Source) (pgbackrest.Archive, error) {
	if h.PresentArchive != nil {
		return h.PresentArchive(ctx, src.plan.First().Repo, src.archive)
	}
	return h.Repository.Archive(ctx, src.plan.First().Repo, src.archive)
}

// WaitArchiveIdle waits until it is certain that no node writes to the repository. It fails if new WAL arrives.
func (h FreshHost) WaitArchiveIdle(ctx context.Context, src Source, report func(format string, args ...any)) error {
	list := func(ctx context.Context) (pgbackrest.Archive, error) { return h.listPresent(ctx, src) }
	err := pgbackrest.IdleWatch{First: src.listed, Since: src.listedAt, List: list}.Wait(ctx, report)
	switch {
	case errors.Is(err, pgbackrest.ErrOtherWriter):
		return cluster.Errorf(cluster.CodeConflict, "%s. Check pgha status on that node, or power its host off and repeat. "+
			"For a staging cluster, add --as NAME", err)
	case err != nil:
		return ResumableError{message.AsRefusal(err)} // an existing copy is still valid
	}
	return nil
}
