package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/base/run"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/recovery"
	"pgha/internal/ops/restore/check"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/freshhost"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/supervisor"
)

// inspectRepository finds and reports the backup to restore, and checks that this host can restore it. Its only lasting change to the
// host is to install pgBackRest, with the user postgres.
func (r *restoreRun) inspectRepository(ctx context.Context, cfg config.File) error {
	if err := r.ensurePgBackRest(ctx); err != nil {
		return err
	}
	user, err := host.Credential(patroni.OSUser)
	if err != nil {
		return fmt.Errorf("look up the user %s, which the package pgbackrest creates: %w", patroni.OSUser, err)
	}
	r.dir = filepath.Join(r.Paths.Run, "restore")
	if r.DryRun { // it holds no lock, and must not replace or delete the files of a running restore
		r.dir += "-dry-run"
	}
	for _, dir := range []string{r.Paths.Run, r.dir} {
		if err := fsx.MakeDir(dir, 0o711, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return err
		}
	}
	r.Progress("reading the backup repository %s", r.Key.Store)
	key, err := r.Key.WithSAS(ctx, r.Paths.Etc)
	if err != nil {
		return err
	}
	present, repo, err := key.OpenRepository(r.dir, install.DefaultDataDir(r.Paths, 1), &user)
	if err != nil {
		return err
	}
	repository, err := r.atStoreTime(ctx, present, repo)
	if err != nil {
		return err
	}
	backups, err := r.listBackups(ctx, repository)
	if err != nil {
		return err
	}
	bundle, err := r.newestBundle(ctx, repository, repo, backups)
	if err != nil {
		return r.adviseStoreTime(err)
	}
	r.saved, r.gid = bundle.saved, int(user.Gid)
	r.restorer = freshhost.FreshHost{Repository: repository, SegmentSize: bundle.SegmentSize, Clone: r.Clone}
	r.restorer.Workspace = engine.Workspace{
		RunDir: filepath.Join(r.dir, "server"), UID: int(user.Uid), GID: int(user.Gid), Settings: r.saved.Settings.Postgres,
		Command: func(ctx context.Context, path string, args ...string) *exec.Cmd {
			return run.Isolated(ctx, &user, supervisor.PlainEnv, path, args...)
		},
	}
	r.restorer.PresentArchive = present.ArchiveFiles
	r.restorer.UseSavedState(ctx, r.saved.Keys, r.saved.Identity.Name)
	r.target, err = r.restorer.FindSource(ctx, r.To)
	if err != nil && r.To == "" { // without a target, only the repository can be at fault
		return r.adviseStoreTime(err)
	}
	if err != nil {
		return err
	}
	r.restorer.Dir = filepath.Dir(install.DefaultDataDir(r.Paths, r.target.Major))
	for _, line := range slices.Concat(r.describeBackup(ctx), r.describeStoreTime(r.target.LastArchived()), r.restorer.Losses()) {
		r.Progress("%s", line)
	}
	r.reportWALConsumers()
	if r.target.Warning != "" {
		r.Progress("warning: %s", r.target.Warning)
	}
	if r.Clone && r.target.ExpiresNext && !r.Key.Local {
		r.Progress("warning: this time needs the oldest backup, which can expire during the restore. " +
			"To prevent that, first repeat pgha backup on with a higher --keep on the original cluster")
	}
	if !r.Clone && (bundle.Legacy || r.StoreMoved || r.Key.Local) {
		r.Progress("warning: lost hosts that run an older pgha, or use another copy of the repository, " +
			"cannot detect this restore and would accept writes: destroy them, or run pgha reset there")
	}
	note, err := r.allowSSHClient(cfg, host.SSHConnection())
	if err != nil {
		return err
	}
	if note != "" {
		r.Progress("note: %s", note)
	}
	return r.checkRestorable(ctx, cfg)
}

// reportWALConsumers names the physical slots of the original's tools. A copy has none.
func (r *restoreRun) reportWALConsumers() {
	if r.Clone {
		return
	}
	for _, note := range ops.WALConsumerNotes(r.saved.Settings.Slots) {
		r.Progress("warning: %s", note)
	}
}

// listBackups fails with a remedy if the repository cannot be read.
func (r *restoreRun) listBackups(ctx context.Context, engine pgbackrest.Runner) ([]pgbackrest.Backup, error) {
	info, err := engine.Info(ctx)
	for _, status := range info.Repos {
		err = cmp.Or(err, status.Problem)
	}
	err = r.Key.Secrets.Key.ExplainRejection(err)
	switch refusal, ok := errors.AsType[*pgbackrest.Error](err); {
	case !ok:
		return info.Backups, err
	case r.Key.Local && pgbackrest.DeniedPath(err) != "":
		return nil, fmt.Errorf("the user postgres cannot read the backups: let it enter the directories above them, and run: "+
			"chown postgres: %s %[2]s && chown -R postgres: %[2]s/archive %[2]s/backup", filepath.Dir(r.Key.LocalDir()), r.Key.LocalDir())
	case refusal.IsKeyRejected():
		return nil, r.adviseAccessKey(err)
	}
	return nil, r.adviseStoreTime(err)
}

// ensurePgBackRest installs pgBackRest if it is missing.
func (r *restoreRun) ensurePgBackRest(ctx context.Context) error {
	if _, err := os.Stat(pgbackrest.Program); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if r.DryRun {
		return errors.New("reading the backup repository requires pgBackRest: install the package pgbackrest, and repeat the command")
	}
	if err := r.Confirm("Reading the backup repository requires pgBackRest. Install it?"); err != nil {
		return err
	}
	if uid, ok := repositoryOwner(r.Key.Store, r.Key.ClusterID); ok {
		r.adoptRepositoryUID(ctx, uid)
	}
	r.Progress("installing pgbackrest")
	if err := os.MkdirAll(r.Paths.Lib, 0o711); err != nil { // for the record of the package's disabled service
		return fmt.Errorf("create state directory: %w", err)
	}
	return programs.EnsurePgBackRest(ctx, r.Paths, io.Discard)
}

// describeBackup describes the cluster and the recovery target, as lines of progress output.
func (r *restoreRun) describeBackup(ctx context.Context) []string {
	at := func(t time.Time) string { return t.UTC().Format(utcLayout) }
	var nodes []string
	for _, m := range r.saved.Members {
		nodes = append(nodes, fmt.Sprintf("%s (%s)", m.Name, m.Addr))
	}
	size := fmt.Sprintf("database size %s, PostgreSQL %d", config.FormatBytes(uint64(r.target.Size)), r.target.Major)
	if last := check.Saved(ctx, r.saved.Keys); last != nil && last.Duration > 0 && last.Size > 0 {
		size += fmt.Sprintf("; restoring %s took %s in the last restore check",
			config.FormatBytes(uint64(last.Size)), last.Duration.Round(time.Second))
	}
	restored := " is restored as of " + r.target.To
	if r.target.To == "latest" {
		restored = " is restored with all archived WAL, last archived at " + at(r.target.LastArchived())
	}
	found := fmt.Sprintf("found cluster %q (%s) of %s", r.saved.Identity.Name, r.saved.Identity.ID, strings.Join(nodes, ", "))
	if r.Clone {
		return []string{
			found, size, fmt.Sprintf("the staging cluster %q", r.CloneName) + restored,
			"it has its own CA and backups, and the original's users and passwords; its subscriptions and scheduled jobs are off",
		}
	}
	return []string{
		found, size, "the cluster" + restored,
		"settings, CA and passwords are restored as of " + at(r.saved.Info.At),
		"note: make sure that the lost hosts do not start again: until they check the backup repository, " +
			"they would run as a second cluster (split-brain)",
	}
}

// openedBundle is a recovery bundle with its unpacked state.
type openedBundle struct {
	recoverybundle.Bundle
	saved recovery.BundleContents
}

// newestBundle reads the repository's recovery bundles and returns the newest. It unpacks them below r.dir.
func (r *restoreRun) newestBundle(ctx context.Context, engine pgbackrest.Runner, repo int, backups []pgbackrest.Backup,
) (openedBundle, error) {
	if len(backups) == 0 {
		return openedBundle{}, fmt.Errorf("%s has no backup of this cluster: use --store to name the location that contains the directory %s",
			r.Key.Store, r.Key.ClusterID)
	}
	bundles, damaged, err := r.Key.Bundles(ctx, engine, repo, backups)
	for _, file := range damaged {
		r.Progress("warning: the recovery bundle %s is damaged: recent changes of settings, CA and passwords may be lost", file)
	}
	if err != nil {
		return openedBundle{}, err
	}
	var all []openedBundle
	for _, b := range bundles {
		saved, err := recovery.OpenBundle(ctx, b.State, r.dir)
		if err != nil {
			return openedBundle{}, err
		}
		all = append(all, openedBundle{b, saved})
	}
	return slices.MaxFunc(all, compareBundles), nil
}

// compareBundles orders bundles by generation, then by etcd's revision. The nodes' clocks may differ.
func compareBundles(a, b openedBundle) int {
	g, h := a.Generation, b.Generation
	return cmp.Or(cmp.Compare(g.Number, h.Number), g.At.Compare(h.At), cmp.Compare(g.ID, h.ID),
		cmp.Compare(a.saved.Info.Revision, b.saved.Info.Revision))
}
