package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/model/cluster"
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
	"pgha/internal/pg/pgbackrest"
)

const (
	// reachTimeout is how long an unreachable repository delays each check. readTimeout applies once it has answered.
	reachTimeout = 15 * time.Second
	readTimeout  = 2 * time.Minute
)

// Backups is the part of package backup that a new generation needs.
type Backups interface {
	OpenOwnRepository(context.Context) (r pgbackrest.Runner, repo int, done func(), err error)
	HasExternalRepository() bool
	StoredGenerations(context.Context, pgbackrest.Runner) ([]selffence.Generation, error)
	RestartWindowOps() ([]clientv3.Op, error)
	DetachOps() ([]clientv3.Op, error)
	SettingsRevision() int64
}

// readRepository compares the backup repository with this node. It changes nothing.
func (r *Recovery) readRepository(ctx context.Context) repositoryView {
	v := r.viewWithoutRepository(ctx)
	v.external = r.host.Backups.HasExternalRepository()
	v.isWriter = r.host.Gate().Self && r.World().ViewFresh && r.host.SelfFence.CanServe() && !r.hasAddressChanged()
	if fence := r.host.SelfFence.Fenced(); fence != nil && fence.Kind == selffence.KindReplaced {
		if g := r.host.SelfFence.Newest(); g.Replaces(r.host.SelfFence.Generation()) {
			v.later = g
		}
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if err := r.readArchive(ctx, &v); err != nil {
		v.problem, v.newer = err.Error(), pgbackrest.Continuation{}
	}
	return v
}

func (r *Recovery) viewWithoutRepository(ctx context.Context) repositoryView {
	end, _ := pgdata.FindWALEnd(ctx, r.Config.Postgres.DataDir) // databaseProblem names the cause
	return repositoryView{end: end, isRunning: r.host.WALPosition() != 0}
}

func (r *Recovery) readArchive(ctx context.Context, v *repositoryView) error {
	reachCtx, cancel := context.WithTimeoutCause(ctx, reachTimeout, errors.New("the repository does not answer"))
	defer cancel()
	store, repo, done, err := r.host.Backups.OpenOwnRepository(reachCtx)
	defer done()
	if err != nil || repo == 0 {
		return err
	}
	info, err := store.Info(reachCtx)
	for _, status := range info.Repos {
		err = cmp.Or(err, status.Problem)
	}
	if err != nil || len(info.Backups) == 0 {
		return err
	}
	v.archive = info.Backups[len(info.Backups)-1].Archive
	v.listed, err = store.Archive(ctx, repo, v.archive)
	if err != nil {
		return err
	}
	v.listedAt = time.Now()
	if v.external {
		stored, err := r.host.Backups.StoredGenerations(ctx, store)
		if err != nil {
			return err
		}
		for _, g := range stored {
			if g.Replaces(r.host.SelfFence.Newest()) && g.Number >= v.later.Number {
				v.later = g
			}
		}
	}
	return r.compareWAL(ctx, store, repo, v)
}

// compareWAL sets v.newer.
func (r *Recovery) compareWAL(ctx context.Context, store pgbackrest.Runner, repo int, v *repositoryView) error {
	if v.isWriter || v.end.LSN == 0 || !strings.HasPrefix(v.archive, fmt.Sprint(r.Config.PGMajor(), "-")) {
		return nil
	}
	timeline, highest := uint32(v.end.Timeline), uint32(math.MaxUint32)
	if v.later.Number != 0 { // its commits must not be replayed
		highest = timeline
	}
	v.newer = v.listed.ContinuationOf(timeline, v.end.LSN, highest, v.end.SegmentSize)
	if v.newer.Files == 0 {
		return nil
	}
	// Equal names do not prove equal WAL: PostgreSQL may have run on the reverted disk.
	path := v.listed.PathTo(v.newer.Timeline)
	continues, err := v.end.IsIn(func(number uint64) (*os.File, error) {
		segment := path.Segment(number, v.end.SegmentSize)
		if _, found := v.listed.Segments[segment]; !found {
			return nil, fs.ErrNotExist
		}
		return store.OpenArchived(ctx, repo, segment, r.Paths.BackupRun())
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !continues {
		v.newer.Files, v.newer.Broken = 0, true
	}
	return nil
}

// claimRepository refuses while another node writes to the repository. It returns [selffence.Generation.TookOver].
// detach tells the operator how to get a detached copy.
func (r *Recovery) claimRepository(ctx context.Context, run *ops.Run, v repositoryView, choice api.RepositoryChoice, detach string,
) (bool, error) {
	if !v.needsWatch(choice) {
		return choice.TakeOver || choice.Overrule || v.isWriter, nil
	}
	store, repo, done, err := r.host.Backups.OpenOwnRepository(ctx)
	defer done()
	if err != nil {
		return false, err
	}
	watch := pgbackrest.IdleWatch{First: v.listed, Since: v.listedAt, IsOwn: r.hasFinishedSegment}
	watch.List = func(ctx context.Context) (pgbackrest.Archive, error) {
		ctx, cancel := context.WithTimeout(ctx, readTimeout)
		defer cancel()
		return store.ArchiveFiles(ctx, repo, v.archive)
	}
	switch err := watch.Wait(ctx, run.Report); {
	case errors.Is(err, pgbackrest.ErrOtherWriter):
		return false, cluster.Errorf(cluster.CodeConflict, "%s. The cluster still runs elsewhere. If this host is a test copy, %s. "+
			"To stop that cluster and lose its further commits, add --take-over", err, detach)
	case err != nil && ctx.Err() == nil:
		run.Report("continuing without the backup repository: %s", err)
		return choice.Overrule, nil
	}
	return true, context.Cause(ctx)
}

// hasFinishedSegment recognizes the files that a former primary archives while it shuts down.
func (r *Recovery) hasFinishedSegment(s pgbackrest.Segment) bool {
	return slices.ContainsFunc([]string{".ready", ".done"}, func(suffix string) bool {
		_, err := os.Lstat(filepath.Join(r.Config.Postgres.DataDir, "pg_wal", "archive_status", s.String()+suffix))
		return err == nil
	})
}
