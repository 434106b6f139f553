package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/recovery"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/freshhost"
)

// RestoreOptions are the flags of pgha init --restore.
type RestoreOptions struct {
	NodeOptions
	Key         recoverybundle.RecoveryKey
	StoreMoved  bool   // the repository's location in Key was replaced
	NewStoreKey bool   // the repository's access key in Key was replaced
	To          string // the PITR target; "" restores the newest state
	Clone       bool   // create an independent cluster; the original may still be running
	CloneName   string
	StoreTime   time.Time // read the repository as it was at this time; zero reads its present state
}

// restoreRun is the state of one call of Restore.
type restoreRun struct {
	*Setup
	RestoreOptions
	dir      string // for temporary files, including the repository's access key
	gid      int    // of PostgreSQL's user
	restorer freshhost.FreshHost
	saved    recovery.BundleContents // the cluster's state from the recovery bundle
	target   freshhost.Source
	newStore string // receives the backups of the restored cluster; "" continues the repository
}

const utcLayout = "2006-01-02 15:04:05Z"

// Restore recreates a lost cluster from its backup repository and recovery key, with this host as the first node.
func (s *Setup) Restore(ctx context.Context, o RestoreOptions) error {
	if err := s.Lock(ctx); err != nil {
		return err
	}
	if s.hasFollowedRestore(o) {
		return s.ensureRunning(ctx, cluster.RoleData, s.reportFollowedRestore)
	}
	interrupted, err := install.CheckFresh(s.Paths, true)
	if err != nil {
		return err
	}
	if o.Clone {
		if err := cluster.ValidateName("cluster name", o.CloneName); err != nil {
			return fmt.Errorf("--as: %w", err)
		}
	}
	if interrupted != nil && !o.canResume(*interrupted) {
		return fmt.Errorf("%s was interrupted on this host, for another cluster: clean up with pgha reset first",
			config.SetupCommand(*interrupted))
	}
	if err := s.sys.checkSystem(ctx, cluster.RoleData); err != nil {
		return err
	}
	cfg, err := s.nodeConfig(o.NodeOptions, cluster.RoleData)
	if err != nil {
		return err
	}
	if err := s.sys.checkNoUserData(ctx, cfg.Role, ""); err != nil { // before pgBackRest is installed
		return err
	}
	r := restoreRun{Setup: s, RestoreOptions: o}
	err = r.inspectRepository(ctx, cfg)
	if err == nil {
		err = r.restoreNode(ctx, cfg, interrupted != nil)
	}
	if err := errors.Join(err, os.RemoveAll(r.dir)); err != nil {
		return err
	}
	return s.startNode(ctx, s.waitWritable, s.reportNewCluster(nil))
}

// hasFollowedRestore reports whether the same command has completed this restore while this one waited. An earlier restore does not
// count: a script that refreshes a staging copy would succeed with stale data.
func (s *Setup) hasFollowedRestore(o RestoreOptions) bool {
	state, err := config.LoadState(s.Paths)
	isComplete := err == nil && state.Phase == config.PhaseReady && o.canResume(state)
	return isComplete && len(s.followed.Steps) > 0 && s.followed.Command == s.Command
}

// reportFollowedRestore creates join tokens again, because the first command may have printed its own to a lost terminal.
func (s *Setup) reportFollowedRestore(ctx context.Context, r Result) error {
	status, err := s.waitWritable(ctx)
	if err != nil {
		return err
	}
	return s.reportNewCluster(nil)(ctx, s.newResult(status, r.Changed))
}

// canResume reports whether an interrupted command was a restore of the same cluster, or a clone with the same name.
func (o RestoreOptions) canResume(interrupted config.State) bool {
	if o.Clone {
		return interrupted.Restored && interrupted.Adopted != "" && interrupted.ClusterName == o.CloneName
	}
	return interrupted.Restored && interrupted.ClusterID == o.Key.ClusterID
}

// restoreNode prepares the host and restores the data. A failure is rolled back, unless a retry can reuse the copied files.
func (r *restoreRun) restoreNode(ctx context.Context, cfg config.File, resume bool) error {
	cfg.Cluster = cmp.Or(r.CloneName, r.saved.Identity.Name)
	src := dataSource{major: r.target.Major, resume: resume, extensions: r.saved.Settings.ExtensionPackages}
	if err := r.prepareHost(ctx, &cfg, src); err != nil {
		return err
	}
	if name := "shared_preload_libraries"; r.Clone && r.saved.Settings.Postgres[name] != "" {
		r.saved.Settings.Postgres[name] = engine.WithoutJobLibraries(r.saved.Settings.Postgres[name])
	}
	r.saved.Settings.Strict = r.saved.Settings.Strict && !r.Clone // a staging copy has no replica
	r.restorer.BinDir = cfg.Postgres.BinDir
	if err := r.restorer.CheckCanStart(ctx, r.target, r.saved.Settings.Postgres); err != nil {
		return errors.Join(err, r.restoreServices(ctx))
	}
	if resume {
		r.Progress("resuming an interrupted restore")
		if err := install.RemovePrepared(r.Paths); err != nil {
			return errors.Join(err, r.restoreServices(ctx))
		}
	}
	err := r.restoreData(ctx, cfg)
	if errors.As(err, new(freshhost.ResumableError)) {
		return fmt.Errorf("%w\nThe copied files are kept: fix the error and repeat the command to resume. To cancel: pgha reset", err)
	}
	if err != nil {
		return errors.Join(err, r.restorer.Clear(context.WithoutCancel(ctx)), install.RemovePrepared(r.Paths), r.restoreServices(ctx))
	}
	return nil
}

// restoreData writes the cluster's state and the database to this host.
func (r *restoreRun) restoreData(ctx context.Context, cfg config.File) error {
	begin := install.BeginRestore
	if r.Clone {
		begin = install.BeginClone
	}
	sans, err := r.certificateNames()
	if err != nil {
		return err
	}
	state, err := begin(r.Paths, cfg, r.saved.RecoveryBundle, sans)
	if err != nil {
		return err
	}
	if !r.Clone {
		key := r.Key
		key.Store = cmp.Or(r.newStore, key.Store)
		if err := key.WriteRestoredSettings(ctx, r.Paths, r.saved.Keys, r.saved.EncryptionKey,
			r.gid, r.NewStoreKey || r.StoreMoved || r.newStore != ""); err != nil {
			return err
		}
	}
	r.Progress("copying the backup of %s", r.target.BackupEnd.UTC().Format(utcLayout))
	newest, err := r.restorer.Restore(ctx, r.target, r.Progress)
	if err != nil {
		return err
	}
	if newest.IsZero() {
		r.Progress("the database is restored")
	} else {
		r.Progress("the database is restored; its last commit was at %s", newest.UTC().Format(utcLayout))
	}
	r.reportWALConsumers()
	if !r.Clone && !r.Key.Local { // check again: the restore may have taken hours
		if err := r.restorer.WaitArchiveIdle(ctx, r.target, r.Progress); err != nil {
			return err
		}
	}
	if r.newStore != "" {
		if err := r.createNewRepository(ctx); err != nil {
			return freshhost.Resumable(err)
		}
	}
	return install.FinishRestore(r.Paths, state)
}
