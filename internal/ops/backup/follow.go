package backup

import (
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

// installAgain is the pause after an installation that has failed.
const installAgain = time.Minute

// Follow brings this host to what the cluster's backups need, in each round of the daemon.
func (b *Backups) Follow(ctx context.Context) error {
	v, _ := b.stored.get()
	if !v.On {
		b.n.PartProblem(ctx, api.CodeBackupInstall, nil)
		// It holds the store's key.
		if err := os.Remove(b.n.Paths.BackupConf()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the configuration of backups: %w", err)
		}
		return nil
	}
	if !b.follows() {
		switch {
		case time.Now().UnixNano() < b.held.Load():
			return nil
		case b.inVain():
			b.hold()
			return nil
		}
	}
	if _, err := os.Stat(pgbackrest.Program); err != nil {
		b.installLater(ctx)
		return errors.New("WAL is kept on this disk, as pgBackRest is not installed here yet")
	}
	b.n.PartProblem(ctx, api.CodeBackupInstall, nil) // somebody may have installed it by hand
	_, err := b.configure(b.n.Paths.BackupConf(), v, nil)
	return err
}

// installLater installs pgBackRest beside the rounds, for a node that was away when backups
// were switched on, or has joined since.
func (b *Backups) installLater(ctx context.Context) {
	if !b.installing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer b.installing.Store(false)
		err := b.host.Install(ctx)
		b.n.PartProblem(ctx, api.CodeBackupInstall, err)
		if err != nil {
			node.Sleep(ctx, installAgain)
		}
		b.n.Wake()
	}()
}

// makeDirs makes the directories of backups. PostgreSQL's user reads them, as it runs
// pgBackRest.
func (b *Backups) makeDirs() error {
	u := b.host.User()
	return errors.Join(fsx.MakeDir(b.n.Paths.Backup(), 0o750, 0, int(u.Gid)), fsx.MakeDir(b.n.Paths.BackupRun(), 0o700, int(u.Uid), int(u.Gid)))
}

// config is what pgBackRest is told here, and the number of the repository to which this
// node makes backups.
func (b *Backups) config(v stored) (pgbackrest.Config, int, error) {
	return Configure(b.n, v.Settings, v.Secrets, ownDisks(b.n, v.Disks, v.Settings.Keep(), b.holds))
}

// configure writes a configuration of pgBackRest, if it differs, and gives the number of
// the repository in it. change makes it another one than that of PostgreSQL; nil: it is that.
func (b *Backups) configure(path string, v stored, change func(*pgbackrest.Config)) (repo int, err error) {
	if err := b.makeDirs(); err != nil {
		return 0, err
	}
	c, repo, err := b.config(v)
	if err == nil && v.Settings.Store == "" {
		u := b.host.User()
		err = fsx.MakeDir(ownDisk(b.n), 0o700, int(u.Uid), int(u.Gid))
	}
	if err != nil {
		return 0, err
	}
	if change != nil {
		change(&c)
	}
	text, err := c.Render()
	if err != nil {
		return 0, err
	}
	if err := b.write(b.n.Paths.BackupConnect(), b.connectScript(), 0o755); err != nil {
		return 0, err
	}
	return repo, b.write(path, text, 0o640)
}

// write writes a file for pgBackRest, if it differs.
func (b *Backups) write(path, text string, mode fs.FileMode) error {
	if old, err := os.ReadFile(path); err == nil && string(old) == text {
		return nil
	}
	return fsx.WriteFile(path, []byte(text), mode, 0, int(b.host.User().Gid))
}

func (b *Backups) runner(config string) pgbackrest.Runner {
	var user *syscall.Credential
	if os.Geteuid() == 0 {
		user = b.host.User()
	}
	return pgbackrest.Runner{Config: config, User: user, Command: b.host.Command, Major: b.n.Config.PGMajor()}
}

// engine is what makes the backups of this node; nil while they are off.
func (b *Backups) engine() (Engine, int) {
	v, _ := b.stored.get()
	if !v.On {
		return nil, 0
	}
	_, repo, err := b.config(v)
	if err != nil {
		return nil, 0 // it says so in each round
	}
	return maker{b.runner(b.n.Paths.BackupConf()), b}, repo
}

// free is what a directory has room for; below zero for a store that does not tell.
func (b *Backups) free() int64 {
	v, _ := b.stored.get()
	dir := ownDisk(b.n)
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
