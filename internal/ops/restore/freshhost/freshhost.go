package freshhost

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/diskuse"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/restore/inplace"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
	"pgha/internal/pg/postgres"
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

// Source describes a restorable state in a repository.
type Source struct {
	To        string // the formatted time, or "latest"
	Backup    string // label of the base backup
	BackupEnd time.Time
	Size      int64  // of the database, in bytes
	Major     int    // PostgreSQL version
	Warning   string // set if the backup is suspect

	plan selection.Plan
	// archive receives the WAL of a cluster that still runs, and last is its newest file.
	archive string
	last    selection.LastWAL
	// listed is what that archive held at listedAt.
	listed   pgbackrest.Archive
	listedAt time.Time
}

// FindSource plans a recovery to a time, or to the latest state if to is "". It has no side effects.
func (h FreshHost) FindSource(ctx context.Context, to string) (src Source, err error) {
	t, err := target.Parse(cmp.Or(to, target.LatestKeyword), time.Now(), time.Local)
	if err != nil {
		return src, err
	}
	info, err := h.Repository.Info(ctx)
	if err != nil {
		return src, message.AsRefusal(err)
	}
	if len(info.Backups) == 0 && !slices.ContainsFunc(info.Repos, func(r pgbackrest.RepoInfo) bool { return r.Problem != nil }) {
		return src, cluster.Errorf(cluster.CodeConflict, "there is no backup in the repository, and nothing to restore")
	}
	plan, err := selection.Selector{SegmentSize: h.SegmentSize, Forks: h.forks, Evidence: h.evidence}.Plan(ctx, h.Repository, t)
	if err != nil {
		return src, message.AsRefusal(err)
	}
	backup := plan.First()
	src = Source{
		To: t.String(), Backup: backup.Label, BackupEnd: backup.Stop, Size: backup.Size, Major: selection.MajorOf(backup.Backup),
		plan: plan, archive: backup.Archive, last: plan.Last, Warning: backup.DamageWarning(t.At),
	}
	if n := len(info.Backups); n > 0 && info.Backups[n-1].Archive != src.archive { // a later major version
		src.archive = info.Backups[n-1].Archive
		stored, err := h.Repository.Archive(ctx, backup.Repo, src.archive)
		if err != nil {
			return src, message.AsRefusal(err)
		}
		src.last = selection.NewestWAL(stored)
	}
	if src.plan.AbandonedHint != "" {
		src.To = message.Time(src.last.At) + ", when the last WAL reached the repository. " + src.plan.AbandonedHint
	}
	src.listed, err = h.listPresent(ctx, src)
	if err != nil {
		return src, message.AsRefusal(err)
	}
	src.listedAt = time.Now()
	return src, nil
}

// CheckStorage fails if the database does not fit on the disk or a tablespace directory is missing.
func (h FreshHost) CheckStorage(ctx context.Context, src Source) error {
	backupDirs, err := engine.PlannedLinkedDirs(ctx, src.plan, h.DataDir())
	if err == nil {
		_, err = h.checkTablespaces(backupDirs)
	}
	if err != nil {
		return message.AsRefusal(err)
	}
	free, total, err := host.DiskFree(h.Dir)
	if err != nil {
		return err
	}
	existingSize, err := pgtool.DirSize(h.DataDir()) // an earlier attempt's files are reused
	if err != nil {
		return err
	}
	space := diskuse.Space{Free: free + uint64(existingSize), Total: total}
	if err := node.AdmitCopy(space, uint64(src.Size), diskuse.Low); err != nil {
		return cluster.Errorf(cluster.CodeConflict, "the data disk lacks room: %s", err)
	}
	return nil
}

// localeSettings name locales that must exist for PostgreSQL to start.
var localeSettings = []string{"lc_messages", "lc_monetary", "lc_numeric", "lc_time"}

// CheckCanStart fails if the host lacks a library or locale that the cluster's settings need. Otherwise the error would appear
// only after the copy, which may take hours.
func (h FreshHost) CheckCanStart(ctx context.Context, src Source, settings map[string]string) error {
	const preload = "shared_preload_libraries"
	err := postgres.CheckPreload(preload, settings[preload], filepath.Join(h.BinDir, "../lib"),
		cmp.Or(settings["dynamic_library_path"], "$libdir"), src.Major)
	if err != nil {
		return cluster.Errorf(cluster.CodeConflict, "PostgreSQL would not start here: %s (%s). Install the package that has this library, as on the lost hosts, and repeat",
			err, preload)
	}
	for _, name := range localeSettings {
		if settings[name] == "" {
			continue
		}
		if _, err := h.RunTool(ctx, "postgres", "-D", "/", "-c", "config_file="+os.DevNull,
			"-c", name+"="+settings[name], "-C", name); err != nil {
			return cluster.Errorf(cluster.CodeConflict, "PostgreSQL would not start here: this host has no locale %s (%s). Choose it in dpkg-reconfigure locales, of the package locales, and repeat",
				settings[name], name)
		}
	}
	return nil
}

// LastArchived returns when the last WAL reached the repository. Later commits are lost.
func (s Source) LastArchived() time.Time { return s.last.At }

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

// checkTablespaces fails if another database uses a tablespace directory of the backup. It returns the directories of an earlier attempt.
func (h FreshHost) checkTablespaces(backupDirs []datadirs.Linked) (currentDirs []datadirs.Linked, err error) {
	if currentDirs, err = datadirs.ListLinked(h.DataDir()); err != nil {
		return nil, err
	}
	for _, p := range backupDirs {
		used, err := datadirs.List(p.BaseDir(), "PG_*")
		if err == nil && len(used) > 0 && !slices.Contains(currentDirs, p) {
			err = cluster.Errorf(cluster.CodeConflict, "a tablespace must be restored into %s, which has another database's files: "+
				"move %s away, and repeat",
				p.BaseDir(), strings.Join(used, " and "))
		}
		if err != nil {
			return nil, err
		}
	}
	return currentDirs, nil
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

// newRecorder writes to the repository, where the restored cluster or the next attempt finds it. A clone never writes to its original's.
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
