package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pgha/internal/pg/pgbackrest"
)

const maxFormerRepos = 8

// formerSuffix is part of the name of a former repository's configuration file.
const formerSuffix = ".former-"

// location identifies a repository and holds its secrets. The zero value means no repository.
type location struct {
	Settings Settings               `json:"settings,omitzero"`
	Secrets  Secrets                `json:"secrets,omitzero"`
	Disks    [localRepoCount]string `json:"disks,omitzero"`
	remote   bool                   // Disks is [storedSettings.RemoteDisks]
}

// location returns the configured repository, also while backups are off.
func (s storedSettings) location() location {
	if s.Settings.Store == "" {
		return location{Disks: s.Disks}
	}
	return location{Settings: s.Settings, Secrets: s.Secrets}
}

// formerRepos lists the repositories that no longer receive WAL, newest first.
func (s storedSettings) formerRepos() []location {
	// Older versions do not record former repositories, but keep Disks after a change to another repository.
	all := distinct(slices.Concat([]location{s.location()}, s.Former[:], []location{{Disks: s.Disks}}))
	all = slices.DeleteFunc(all, func(l location) bool { return s.On && l.Settings.Store == s.Settings.Store })
	if s.RemoteDisks != [localRepoCount]string{} {
		all = append(all, location{Disks: s.RemoteDisks, remote: true})
	}
	return all
}

// decideFormer returns the former repositories to store when next replaces before.
func decideFormer(before, next storedSettings) (out [maxFormerRepos]location) {
	all := distinct(append([]location{before.location()}, before.Former[:]...))
	copy(out[:], slices.DeleteFunc(all, func(l location) bool { return l.Settings.Store == next.Settings.Store }))
	return out
}

// distinct keeps the first entry for each repository.
func distinct(all []location) (out []location) {
	for _, l := range all {
		if l != (location{}) && !slices.ContainsFunc(out, func(o location) bool { return o.Settings.Store == l.Settings.Store }) {
			out = append(out, l)
		}
	}
	return out
}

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
func (m *Manager) FormerRepositories() (out []FormerRepository) {
	current, _ := m.settings.get()
	for _, l := range current.formerRepos() {
		v := storedSettings{Settings: l.Settings, Secrets: l.Secrets, Disks: l.Disks}
		disks := localRepos(m.n, l.Disks, maxRetentionDays, func(name string) bool {
			return slices.Contains(m.n.DataNodes(), name) && m.repoNodeState(name).silentFor < peerSilenceTimeout
		})
		if v.usesLocalRepos() && len(disks) == 0 {
			continue
		}
		if v.Secrets.Key.IsIdentity() && m.cachedSAS(v.sasScope()).isDue(time.Now()) {
			_ = m.renewSAS(context.Background(), v.sasScope()) // logs a failure; the previous SAS may still be valid
		}
		file := m.formerConfigPath(l)
		if _, err := m.writeConfig(file, v, func(c *pgbackrest.Config) {
			if v.usesLocalRepos() {
				c.Repos = disks // includes a disk that is too full to receive WAL
			}
		}); err != nil {
			m.n.Log.Warn("cannot configure a former backup repository", "place", v.describeLocation(), "err", err)
			continue
		}
		out = append(out, FormerRepository{Reader{m.runner(file), v.repoNumber(m.n.Config.Name)}, v.describeLocation()})
	}
	return out
}

// formerConfigPath depends only on the repository, because a running recovery has the path in its restore_command.
func (m *Manager) formerConfigPath(l location) string {
	if l.remote {
		return m.n.Paths.BackupConf() + formerSuffix + "site"
	}
	return fmt.Sprintf("%s%s%.6x", m.n.Paths.BackupConf(), formerSuffix, sha256.Sum256([]byte(l.Settings.Store)))
}

// removeForgottenConfigs deletes the files, and thus the keys, of repositories that the cluster no longer remembers.
func (m *Manager) removeForgottenConfigs(v storedSettings) error {
	known := append(v.formerRepos(), v.location())
	files, err := filepath.Glob(m.n.Paths.BackupConf() + formerSuffix + "*")
	for _, file := range files {
		if !slices.ContainsFunc(known, func(l location) bool { return m.formerConfigPath(l) == file }) {
			err = errors.Join(err, os.RemoveAll(file))
		}
	}
	return errors.Join(err, os.RemoveAll(m.n.Paths.BackupConf()+ownSuffix))
}

// isLocalRepoRead reports whether a peer's request only reads the named node's local repository. Reads stay allowed when that
// repository no longer receives WAL.
func (s storedSettings) isLocalRepoRead(name string, req pgbackrest.RemoteRequest) bool {
	return req.Type == pgbackrest.RemoteRepo && req.Repo == s.repoNumber(name) &&
		slices.Contains([]string{"archive-get", "info", "repo-get", "repo-ls", "restore", "verify"}, req.Verb)
}
