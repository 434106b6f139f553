package freshhost

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/restore/inplace"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// FreshHost is a host without a database that restores a lost cluster's data for permanent use. The data directory is Dir/data.
type FreshHost struct {
	engine.Workspace
	Repository selection.Repository
	// PresentArchive must be set if Repository reads an earlier state of the repository. It lists the present state.
	PresentArchive func(ctx context.Context, repo int, archive string) (pgbackrest.Archive, error)
	// SegmentSize is the WAL segment size.
	SegmentSize uint64
	// Clone marks a copy of a running cluster. Its subscriptions are disabled, because they would consume the original's changes.
	Clone bool

	forks    []selection.Fork
	evidence pgbackrest.Evidence
}

// ResumableError is a failure after which the copied files are valid and kept: either the recovering server failed, or the
// repository failed when a copy already existed.
type ResumableError struct{ error }

// Resumable marks the failure of a step that follows the copy.
func Resumable(err error) error { return ResumableError{err} }

// Unwrap returns the cause.
func (e ResumableError) Unwrap() error { return e.error }

// Restore copies the database, replays its WAL and shuts it down cleanly, ready for a node to use. All WAL of the new timeline is
// queued for archiving. It returns the time of the last commit, or zero if PostgreSQL does not log it. A retry copies only the
// files that differ.
func (h FreshHost) Restore(ctx context.Context, src Source, report func(format string, args ...any)) (newest time.Time, err error) {
	r := h.FreshHostRecovery(h.prepareDirs, h.Clone, report)
	src.plan.Recorder = h.newRecorder(report)
	out, err := r.RestoreDurable(ctx, src.plan)
	if err != nil && src.ExpiresNext {
		err = h.explainExpiry(ctx, src, err)
	}
	switch cleanupCtx := context.WithoutCancel(ctx); {
	case err == nil:
		out.Report(report)
		return out.Newest, nil
	case h.hasResumableCopy() && !errors.As(err, new(engine.TargetNotReachedError)):
		return newest, errors.Join(ResumableError{message.AsRefusal(err)}, h.KillProcesses(cleanupCtx))
	default:
		return newest, errors.Join(message.AsRefusal(err), h.Clear(cleanupCtx))
	}
}

// prepareDirs creates the directories for a copy. An earlier attempt is reused for a delta restore or deleted.
func (h FreshHost) prepareDirs(ctx context.Context, c selection.Candidate, opts *pgbackrest.RestoreOptions) error {
	backupDirs, err := engine.BackupLinkedDirs(ctx, c, h.Repository, h.DataDir())
	if err != nil {
		return err
	}
	currentDirs, err := h.checkTablespaces(backupDirs)
	if err != nil {
		return err
	}
	for _, p := range backupDirs {
		p.Remap(opts, p.BaseDir())
	}
	if err := h.KillProcesses(ctx); err != nil {
		return err
	}
	opts.Delta = h.hasResumableCopy() && engine.CheckTablespacesInBackup(currentDirs, backupDirs) == nil
	if opts.Delta {
		return h.ChownTree(h.DataDir())
	}
	if err := h.Clear(ctx); err != nil {
		return err
	}
	err = errors.Join(fsx.MakeDir(filepath.Dir(h.Dir), 0o711, fsx.KeepOwner, fsx.KeepOwner), fsx.MakeDir(h.Dir, 0o750, h.UID, h.GID))
	if err != nil {
		return err
	}
	return h.Mkdir(h.DataDir())
}

// hasResumableCopy reports whether a full or partial copy exists. pgBackRest overwrites a directory only if it has
// backup.manifest, present during the copy, or PG_VERSION, present afterwards.
func (h FreshHost) hasResumableCopy() bool {
	return slices.ContainsFunc([]string{"backup.manifest", "PG_VERSION"}, func(name string) bool {
		_, err := os.Lstat(filepath.Join(h.DataDir(), name))
		return err == nil
	})
}

// Clear kills the processes of an earlier attempt and deletes its data, including tablespaces. Unrelated files there and in Dir are kept.
func (h FreshHost) Clear(ctx context.Context) error {
	if err := h.KillProcesses(ctx); err != nil {
		return err
	}
	return patroni.DeleteData(h.DataDir(), func() error {
		if err := datadirs.DeleteLinked(h.DataDir(), h.Dir); err != nil { // no other data shares them
			return err
		}
		if err := fsx.RemoveAll(h.DataDir()); err != nil {
			return fmt.Errorf("remove the restored data: %w", err)
		}
		return nil
	})
}

// newRecorder stores evidence of damage in the repository, where the restored cluster or the next attempt finds it.
// It returns nil for a clone, which never writes to the repository of its original.
func (h FreshHost) newRecorder(report func(format string, args ...any)) selection.Recorder {
	if h.Clone {
		return nil
	}
	return func(ctx context.Context, found pgbackrest.Evidence) {
		if err := h.Repository.StoreEvidence(ctx, found.Dated(time.Now())); err != nil {
			report("WARNING: the damage cannot be recorded in the repository: %s", err)
		}
	}
}

// UseSavedState loads the earlier restores and the logical slots from the cluster's saved etcd keys. Call it before
// [FreshHost.FindSource].
func (h *FreshHost) UseSavedState(ctx context.Context, keys *cluster.Reader, clusterName string) {
	h.forks = inplace.SavedForks(ctx, keys)
	_, _, _ = keys.Value(ctx, integrity.KeyEvidence, &h.evidence) // the archive of an earlier major version lacks later evidence
	var config map[string]any
	if text, err := keys.Bytes(ctx, patroni.Prefix(clusterName)+patroni.KeyConfig); err == nil {
		_ = json.Unmarshal(text, &config) // without names, the plan warns of slots in general
	}
	h.External.Slots = external.DeclaredSlots(config)
}

// Losses returns the plan lines for the state that is not restored. Call [FreshHost.UseSavedState] first.
func (h FreshHost) Losses() []string { return external.FreshHostLosses(h.Clone, h.External.Slots) }
