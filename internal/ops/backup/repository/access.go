package repository

import (
	"os"
	"syscall"
	"time"

	"pgha/internal/base/diskuse"
	"pgha/internal/base/host"
	"pgha/internal/pg/pgbackrest"
)

// The intervals at which the backup jobs look at the repositories.
const (
	// PollInterval is the period of the scheduler and the other backup jobs.
	PollInterval = 5 * time.Second
	// ScanInterval is the time between repository scans.
	ScanInterval = time.Hour
	// RescanInterval replaces it after a failed scan, and when missing WAL may still arrive.
	RescanInterval = 2 * time.Minute
)

// Runner returns pgBackRest with the given configuration file. It runs as the PostgreSQL user if the daemon is root.
func (a *Access) Runner(config string) pgbackrest.Runner {
	var user *syscall.Credential
	if os.Geteuid() == 0 {
		user = a.User()
	}
	return pgbackrest.Runner{Config: config, User: user, Command: a.Command, Major: a.n.Config.PGMajor()}
}

// openEngine is the default for [Access.Engine].
func (a *Access) openEngine() (Engine, int) {
	v, _ := a.settings.Get()
	if !v.On {
		return nil, 0
	}
	_, repo, err := a.BuildConfig(v)
	if err != nil {
		return nil, 0 // the daemon's reconcile pass reports the error
	}
	return a.Runner(a.n.Paths.BackupConf()), repo
}

// Dir returns the directory of the current repository. ok is false for object storage and SSH servers.
func (a *Access) Dir() (dir string, ok bool) {
	v, _ := a.settings.Get()
	if v.Settings.Store == "" {
		return LocalDir(a.n), true
	}
	store, err := pgbackrest.ParseStore(v.Settings.Store)
	return store.Path, err == nil && store.Kind == pgbackrest.Directory
}

// measureFreeSpace returns the bytes that a backup may use, or -1 if unknown.
func (a *Access) measureFreeSpace() int64 {
	dir, ok := a.Dir()
	if !ok {
		return -1
	}
	space := diskuse.Measure(dir)
	if space.Total == 0 {
		return -1
	}
	if dir == LocalDir(a.n) { // a backup must not cause an emergency for the database
		space.Free -= min(space.Reserve(), space.Free)
	}
	return int64(space.Free)
}

// DirOnTemporaryDisk returns the current repository's directory if that is on Azure's temporary disk, and otherwise "".
func (a *Access) DirOnTemporaryDisk() string {
	if dir, ok := a.Dir(); ok && host.OnTemporaryDisk(dir) {
		return dir
	}
	return ""
}
