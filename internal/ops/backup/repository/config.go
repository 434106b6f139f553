package repository

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// External is the number of the repository that all data nodes share. Lower numbers are node-local repositories.
const External = 3

// composeConfig returns a data node's pgBackRest configuration and the number of the repository that it backs up to. disks are the
// node-local repositories, used if no external repository is set.
func composeConfig(n *node.Node, s settings.Settings, secrets settings.Secrets, disks []pgbackrest.Repo) (pgbackrest.Config, int, error) {
	c := pgbackrest.Config{
		Repos:   disks,
		DataDir: n.Config.Postgres.DataDir, SocketDir: n.Paths.PostgresSocket(), Port: n.Config.Ports.Postgres,
		LockDir: n.Paths.BackupRun(), Processes: copyProcesses(host.CPUs(), pgbackrest.Directory),
		SSHCommand: n.Paths.BackupConnect(), SideFileDir: n.Paths.Backup(),
	}
	if s.Store == "" {
		for _, r := range disks {
			if r.Host == "" { // on this node
				return c, r.Number, nil
			}
		}
		return c, 0, nil // this node has no repository
	}
	store, err := pgbackrest.ParseStore(s.Store)
	if err != nil {
		return pgbackrest.Config{}, 0, err
	}
	if secrets.Passphrase == "" { // even a directory may be a remote mount
		return pgbackrest.Config{}, 0, errors.New("an external repository must be encrypted, but there is no passphrase")
	}
	c.Repos = []pgbackrest.Repo{{Number: External, Store: store, ID: n.State.ClusterID,
		Passphrase: secrets.Passphrase, Key: secrets.Key, CA: store.TrustedCA(secrets.CA), RetentionDays: s.RetentionDays()}}
	c.Repos[0].CIFS = store.NeedsCIFS()
	c.Processes = copyProcesses(host.CPUs(), store.Kind)
	return c, External, nil
}

// copyProcesses returns the number of processes for backups and other copies at low priority. Half of the cores are left to
// PostgreSQL, but a second process compresses while the first waits for the disk.
func copyProcesses(cpus int, kind pgbackrest.Kind) int {
	if kind == pgbackrest.Directory {
		return max(cpus/2, min(cpus, 2))
	}
	return max(cpus/2, pgbackrest.NetworkProcesses)
}

// MakeDirs creates the backup directories. The PostgreSQL user needs access, because it runs pgBackRest.
func (a *Access) MakeDirs() error {
	u := a.User()
	return errors.Join(fsx.MakeDir(a.n.Paths.Backup(), 0o750, 0, int(u.Gid)),
		fsx.MakeDir(a.n.Paths.BackupRun(), 0o700, int(u.Uid), int(u.Gid)))
}

// BuildConfig returns this node's pgBackRest configuration for v, and the number of the repository that it backs up to, or 0 if it has
// none. It omits unavailable local repositories, and replaces a managed identity by this node's SAS.
func (a *Access) BuildConfig(v settings.Stored) (pgbackrest.Config, int, error) {
	if v.Secrets.Key.IsIdentity() {
		v.Secrets.Key = pgbackrest.Key{Secret: cmp.Or(a.cachedSAS(sasScopeOf(v)).SAS.Token, missingSAS)}
	}
	disks := localRepos(a.n, v.Disks, v.Settings.RetentionDays(), func(name string) bool { return a.NodeState(name).isAvailable() })
	for i, repo := range disks {
		disks[i].Full = a.LacksRoom(v, v.Disks[repo.Number-1])
	}
	return composeConfig(a.n, v.Settings, v.Secrets, disks)
}

// WriteConfig writes a pgBackRest configuration if it has changed, and returns this node's repository number. modify adapts the
// configuration to one purpose; with nil, it is the one that archive_command uses.
func (a *Access) WriteConfig(path string, v settings.Stored, modify func(*pgbackrest.Config)) (repo int, err error) {
	if err := a.MakeDirs(); err != nil {
		return 0, err
	}
	c, repo, err := a.BuildConfig(v)
	if err == nil && v.Settings.Store == "" {
		u := a.User()
		err = fsx.MakeDir(LocalDir(a.n), 0o700, int(u.Uid), int(u.Gid))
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
	if err := a.writeIfChanged(a.n.Paths.BackupConnect(), a.connectScript(), 0o755); err != nil {
		return 0, err
	}
	a.sideFilesMu.Lock()
	defer a.sideFilesMu.Unlock()
	if err := c.WriteSideFiles(int(a.User().Gid)); err != nil {
		return 0, err
	}
	return repo, a.writeIfChanged(path, text, 0o640)
}

func (a *Access) writeIfChanged(path, text string, mode fs.FileMode) error {
	if old, err := os.ReadFile(path); err == nil && string(old) == text {
		return nil
	}
	err := fsx.WriteFile(path, []byte(text), mode, 0, int(a.User().Gid))
	if err == nil && path == a.n.Paths.BackupConf() {
		a.configVersion.Add(1)
	}
	return err
}

// ConfigVersion changes whenever the configuration of archive_command does.
func (a *Access) ConfigVersion() uint64 { return a.configVersion.Load() }

// connectScript returns the script that pgBackRest runs in place of SSH.
//
// When pgBackRest has finished, it sleeps for 100 ms unless that script has already exited. This would halve the rate of WAL
// archiving, so the script leaves the channel to a background process, which exits when pgBackRest closes the pipes. pgBackRest
// reads the script's exit status only after the channel has failed.
func (a *Access) connectScript() string {
	quote := func(path string) string { return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'" }
	return fmt.Sprintf(`#!/bin/sh
# Written by pgha: changes are lost.
set -- %s backup-channel %s "$@"
case "$*" in *" archive-push:remote")
	exec 3<&0
	"$@" <&3 3<&- &
	exit 1
esac
exec "$@"
`, quote(a.Executable), quote(a.n.Paths.BackupSocket()))
}
