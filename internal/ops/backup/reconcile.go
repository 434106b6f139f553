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
	"pgha/internal/base/diskuse"
	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
	"pgha/internal/pg/pgbackrest"
)

const installRetryDelay = time.Minute

// Reconcile applies the cluster's backup settings to this host. The daemon calls it in every reconcile pass.
func (m *Manager) Reconcile(ctx context.Context) error {
	v, _ := m.settings.get()
	m.n.ProblemContext(ctx, api.CodeBackupIdentity, m.reconcileSAS(ctx, v))
	if !v.On {
		m.n.ProblemContext(ctx, api.CodeBackupInstall, nil)
		// The file contains the repository's access key.
		if err := os.Remove(m.n.Paths.BackupConf()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the backup configuration: %w", err)
		}
		return nil
	}
	if m.keepBlocked() {
		return nil
	}
	if _, err := os.Stat(pgbackrest.Program); err != nil {
		m.installInBackground(ctx)
		return errors.New("WAL accumulates on this disk, because pgBackRest is not installed yet")
	}
	m.n.ProblemContext(ctx, api.CodeBackupInstall, nil) // it may have been installed manually
	_, err := m.writeConfig(m.n.Paths.BackupConf(), v, nil)
	return err
}

// installInBackground installs pgBackRest on a node that was unreachable, or had not joined, when backups were enabled.
func (m *Manager) installInBackground(ctx context.Context) {
	if !m.installing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer m.installing.Store(false)
		err := m.deps.Install(ctx)
		m.n.ProblemContext(ctx, api.CodeBackupInstall, err)
		if err != nil {
			poll.Sleep(ctx, installRetryDelay)
		}
		m.n.Wake()
	}()
}

// makeDirs creates the backup directories. The PostgreSQL user needs access, because it runs pgBackRest.
func (m *Manager) makeDirs() error {
	u := m.deps.User()
	return errors.Join(fsx.MakeDir(m.n.Paths.Backup(), 0o750, 0, int(u.Gid)),
		fsx.MakeDir(m.n.Paths.BackupRun(), 0o700, int(u.Uid), int(u.Gid)))
}

// buildConfig calls [BuildConfig] with the available node-local repositories, and with this node's SAS.
func (m *Manager) buildConfig(v storedSettings) (pgbackrest.Config, int, error) {
	if v.Secrets.Key.IsIdentity() {
		v.Secrets.Key = pgbackrest.Key{Secret: cmp.Or(m.cachedSAS(v.sasScope()).SAS.Token, missingSAS)}
	}
	disks := localRepos(m.n, v.Disks, v.Settings.RetentionDays(), func(name string) bool { return m.repoNodeState(name).isAvailable() })
	for i, repo := range disks {
		disks[i].Full = m.lacksRoom(v, v.Disks[repo.Number-1])
	}
	return BuildConfig(m.n, v.Settings, v.Secrets, disks)
}

// writeConfig writes a pgBackRest configuration if it has changed, and returns this node's repository number. With a nil modify,
// it is the configuration that archive_command uses.
func (m *Manager) writeConfig(path string, v storedSettings, modify func(*pgbackrest.Config)) (repo int, err error) {
	if err := m.makeDirs(); err != nil {
		return 0, err
	}
	c, repo, err := m.buildConfig(v)
	if err == nil && v.Settings.Store == "" {
		u := m.deps.User()
		err = fsx.MakeDir(localRepoDir(m.n), 0o700, int(u.Uid), int(u.Gid))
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
	if err := m.writeIfChanged(m.n.Paths.BackupConnect(), m.connectScript(), 0o755); err != nil {
		return 0, err
	}
	return repo, m.writeIfChanged(path, text, 0o640)
}

func (m *Manager) writeIfChanged(path, text string, mode fs.FileMode) error {
	if old, err := os.ReadFile(path); err == nil && string(old) == text {
		return nil
	}
	return fsx.WriteFile(path, []byte(text), mode, 0, int(m.deps.User().Gid))
}

func (m *Manager) runner(config string) pgbackrest.Runner {
	var user *syscall.Credential
	if os.Geteuid() == 0 {
		user = m.deps.User()
	}
	return pgbackrest.Runner{Config: config, User: user, Command: m.deps.Command, Major: m.n.Config.PGMajor()}
}

// engine is the default for [Deps.Engine].
func (m *Manager) engine() (Engine, int) {
	v, _ := m.settings.get()
	if !v.On {
		return nil, 0
	}
	_, repo, err := m.buildConfig(v)
	if err != nil {
		return nil, 0 // Reconcile reports the error
	}
	return nodeEngine{m.runner(m.n.Paths.BackupConf()), m}, repo
}

// repoDir returns the directory of the current repository, if the repository is one.
func (m *Manager) repoDir() (dir string, ok bool) {
	v, _ := m.settings.get()
	if v.Settings.Store == "" {
		return localRepoDir(m.n), true
	}
	store, err := pgbackrest.ParseStore(v.Settings.Store)
	return store.Path, err == nil && store.Kind == pgbackrest.Directory
}

// freeSpace returns the bytes that a backup may use, or -1 if unknown.
func (m *Manager) freeSpace() int64 {
	dir, ok := m.repoDir()
	if !ok {
		return -1
	}
	space := diskuse.Measure(dir)
	if space.Total == 0 {
		return -1
	}
	if dir == localRepoDir(m.n) { // a backup must not cause an emergency for the database
		space.Free -= min(space.Reserve(), space.Free)
	}
	return int64(space.Free)
}
