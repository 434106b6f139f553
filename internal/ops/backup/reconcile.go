package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

const installRetryDelay = time.Minute

// Reconcile applies the cluster's backup settings to this host. The daemon calls it in every reconcile pass.
func (b *Manager) Reconcile(ctx context.Context) error {
	v, _ := b.settings.get()
	b.n.ProblemContext(ctx, api.CodeBackupIdentity, b.reconcileSAS(ctx, v))
	if !v.On {
		b.n.ProblemContext(ctx, api.CodeBackupInstall, nil)
		// The file contains the repository's access key.
		if err := os.Remove(b.n.Paths.BackupConf()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the backup configuration: %w", err)
		}
		return nil
	}
	if !b.isRunningReplica() {
		switch {
		case time.Now().UnixNano() < b.blockedUntil.Load():
			return nil
		case b.isLeaderArchiveStalled():
			b.blockArchiving()
			return nil
		}
	}
	if _, err := os.Stat(pgbackrest.Program); err != nil {
		b.installInBackground(ctx)
		return errors.New("WAL accumulates on this disk, because pgBackRest is not installed yet")
	}
	b.n.ProblemContext(ctx, api.CodeBackupInstall, nil) // it may have been installed manually
	_, err := b.writeConfig(b.n.Paths.BackupConf(), v, nil)
	return err
}

// installInBackground installs pgBackRest on a node that was unreachable, or had not joined, when backups were enabled.
func (b *Manager) installInBackground(ctx context.Context) {
	if !b.installing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer b.installing.Store(false)
		err := b.host.Install(ctx)
		b.n.ProblemContext(ctx, api.CodeBackupInstall, err)
		if err != nil {
			node.Sleep(ctx, installRetryDelay)
		}
		b.n.Wake()
	}()
}

// makeDirs creates the backup directories. The PostgreSQL user needs access, because it runs pgBackRest.
func (b *Manager) makeDirs() error {
	u := b.host.User()
	return errors.Join(fsx.MakeDir(b.n.Paths.Backup(), 0o750, 0, int(u.Gid)),
		fsx.MakeDir(b.n.Paths.BackupRun(), 0o700, int(u.Uid), int(u.Gid)))
}

// buildConfig calls [BuildConfig] with the node-local repositories that currently receive WAL, and with this node's SAS.
func (b *Manager) buildConfig(v storedSettings) (pgbackrest.Config, int, error) {
	if v.Secrets.Key.IsIdentity() {
		v.Secrets.Key = pgbackrest.Key{Secret: cmp.Or(b.cachedSAS(v.sasScope()).SAS.Token, missingSAS)}
	}
	return BuildConfig(b.n, v.Settings, v.Secrets, localRepos(b.n, v.Disks, v.Settings.RetentionDays(), b.receivesWAL))
}

// writeConfig writes a pgBackRest configuration if it has changed, and returns this node's repository number. With a nil modify,
// it is the configuration that archive_command uses.
func (b *Manager) writeConfig(path string, v storedSettings, modify func(*pgbackrest.Config)) (repo int, err error) {
	if err := b.makeDirs(); err != nil {
		return 0, err
	}
	c, repo, err := b.buildConfig(v)
	if err == nil && v.Settings.Store == "" {
		u := b.host.User()
		err = fsx.MakeDir(localRepoDir(b.n), 0o700, int(u.Uid), int(u.Gid))
	}
	if err != nil {
		return 0, err
	}
	if modify != nil {
		modify(&c)
	}
	text, err := c.Render()
	if err != nil {
		return 0, err
	}
	if err := b.writeIfChanged(b.n.Paths.BackupConnect(), b.connectScript(), 0o755); err != nil {
		return 0, err
	}
	return repo, b.writeIfChanged(path, text, 0o640)
}

func (b *Manager) writeIfChanged(path, text string, mode fs.FileMode) error {
	if old, err := os.ReadFile(path); err == nil && string(old) == text {
		return nil
	}
	return fsx.WriteFile(path, []byte(text), mode, 0, int(b.host.User().Gid))
}

func (b *Manager) runner(config string) pgbackrest.Runner {
	var user *syscall.Credential
	if os.Geteuid() == 0 {
		user = b.host.User()
	}
	return pgbackrest.Runner{Config: config, User: user, Command: b.host.Command, Major: b.n.Config.PGMajor()}
}

// engine is the default for [Host.Engine].
func (b *Manager) engine() (Engine, int) {
	v, _ := b.settings.get()
	if !v.On {
		return nil, 0
	}
	_, repo, err := b.buildConfig(v)
	if err != nil {
		return nil, 0 // Reconcile reports the error
	}
	return nodeEngine{b.runner(b.n.Paths.BackupConf()), b}, repo
}

// freeSpace returns the repository's free bytes, or -1 if unknown.
func (b *Manager) freeSpace() int64 {
	v, _ := b.settings.get()
	dir := localRepoDir(b.n)
	if v.Settings.Store != "" {
		store, err := pgbackrest.ParseStore(v.Settings.Store)
		if err != nil || store.Kind != pgbackrest.Directory {
			return -1
		}
		dir = store.Path
	}
	free, _, err := host.DiskFree(dir)
	if err != nil {
		return -1
	}
	return int64(free)
}
