package repository

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// formerSuffix is part of the name of a former repository's configuration file.
const formerSuffix = ".former-"

// FormerRepository reads a repository that no longer receives WAL.
type FormerRepository struct {
	Reader
	location string
}

// String returns the repository's location for messages, for example "in file:///mnt/store".
func (f FormerRepository) String() string { return f.location }

// Push always fails: WAL of a later time must not be added to a former repository.
func (f FormerRepository) Push(context.Context, string) error {
	return fmt.Errorf("WAL is no longer archived %s", f.location)
}

// FormerRepositories returns the repositories that no longer receive WAL, newest first. Each has its own configuration file,
// which archive_command does not read.
func (a *Access) FormerRepositories() (out []FormerRepository) {
	current, _ := a.settings.Get()
	for _, l := range current.FormerRepos() {
		if former, ok := a.openFormer(l, a.formerConfigPath(l)); ok {
			out = append(out, former)
		}
	}
	return out
}

// openFormer writes the configuration of a former repository and of further ones. ok is false if it cannot be read.
func (a *Access) openFormer(l settings.Location, file string, further ...pgbackrest.Repo) (_ FormerRepository, ok bool) {
	v := settings.Stored{Settings: l.Settings, Secrets: l.Secrets, Disks: l.Disks}
	disks := localRepos(a.n, l.Disks, settings.MaxRetentionDays, func(name string) bool {
		return slices.Contains(a.n.DataNodes(), name) && a.NodeState(name).SilentFor < PeerSilenceTimeout
	})
	if v.UsesLocalRepos() && len(disks) == 0 {
		return FormerRepository{}, false // its nodes have left or do not answer
	}
	a.renewSASIfDue(context.Background(), v)
	_, err := a.WriteConfig(file, v, func(c *pgbackrest.Config) {
		if v.UsesLocalRepos() {
			c.Repos = disks // includes a disk that is too full to receive WAL
		}
		c.Repos = append(c.Repos, further...)
	})
	if err != nil {
		a.n.Log.Warn("cannot configure a former backup repository", "place", v.DescribeLocation(), "err", err)
		return FormerRepository{}, false
	}
	reader := Reader{Runner: a.Runner(file), localRepo: v.RepoNumber(a.n.Config.Name)}
	return FormerRepository{Reader: reader, location: v.DescribeLocation()}, true
}

// formerConfigPath depends only on the repository, because a running recovery has the path in its restore_command.
func (a *Access) formerConfigPath(l settings.Location) string {
	if l.Remote {
		return a.n.Paths.BackupConf() + formerSuffix + "site"
	}
	return fmt.Sprintf("%s%s%.6x", a.n.Paths.BackupConf(), formerSuffix, sha256.Sum256([]byte(l.Settings.Store)))
}

// RemoveForgottenConfigs deletes the files, and thus the keys, of repositories that the cluster no longer remembers.
func (a *Access) RemoveForgottenConfigs(v settings.Stored) error {
	known := append(v.FormerRepos(), v.Location())
	files, err := filepath.Glob(a.n.Paths.BackupConf() + formerSuffix + "*")
	for _, file := range files {
		if !slices.ContainsFunc(known, func(l settings.Location) bool { return a.formerConfigPath(l) == file }) {
			err = errors.Join(err, os.RemoveAll(file))
		}
	}
	for _, suffix := range []string{ownSuffix, blockedSuffix, continuedSuffix} {
		err = errors.Join(err, os.RemoveAll(a.n.Paths.BackupConf()+suffix))
	}
	return err
}
