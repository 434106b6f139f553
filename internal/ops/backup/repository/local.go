package repository

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"pgha/internal/base/diskuse"
	"pgha/internal/model/clocks"
	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// PeerSilenceTimeout is how long a node may be unreachable before it is excluded from archiving. One unreachable repository
// blocks all archiving.
const PeerSilenceTimeout = time.Minute

// LocalDir returns the directory of a node's local repository. It is the same on all nodes.
func LocalDir(n *node.Node) string { return filepath.Join(n.Paths.Backup(), "repo") }

// HasLocalRepo is false if this node's local repository is known not to have been created yet.
func (a *Access) HasLocalRepo() bool {
	_, err := os.Stat(filepath.Join(LocalDir(a.n), a.n.State.ClusterID, "archive", pgbackrest.Stanza, "archive.info"))
	return !errors.Is(err, fs.ErrNotExist)
}

// localRepos returns the node-local repositories of the nodes that include accepts.
func localRepos(
	n *node.Node, disks [settings.LocalRepoCount]string, retentionDays int, include func(name string) bool,
) (out []pgbackrest.Repo) {
	for i, name := range disks {
		if name == "" || !include(name) {
			continue
		}
		r := pgbackrest.Repo{
			Number: i + 1, Host: name, Store: pgbackrest.Store{Kind: pgbackrest.Directory, Path: LocalDir(n)},
			ID: n.State.ClusterID, RetentionDays: retentionDays,
		}
		if name == n.Config.Name {
			r.Host = ""
		}
		out = append(out, r)
	}
	return out
}

// NodeState describes a node that has a local repository.
type NodeState struct {
	Self      bool          // it is this node, for which the next two fields are not set
	Ready     bool          // its repository exists
	SilentFor time.Duration // since its last report
	level     diskuse.Level // of its disk
}

// IsAnswering reports whether the node has reported within the last few seconds. [PeerSilenceTimeout] allows a longer silence.
func (s NodeState) IsAnswering() bool { return s.SilentFor < 2*PollInterval }

// isAvailable reports whether the repository can be used. It may still lack room; see [decideLacksRoom].
func (s NodeState) isAvailable() bool {
	return s.Self || (s.Ready && s.SilentFor < PeerSilenceTimeout)
}

// NodeState returns what this node knows about the named one.
func (a *Access) NodeState(name string) NodeState {
	if name == a.n.Config.Name {
		return NodeState{Self: true, level: a.Room.Level(name)}
	}
	last := a.n.Peers.LastReport(name)
	lastSeen := last.At
	if lastSeen.Before(a.StartedAt) {
		lastSeen = a.StartedAt // grace period after a daemon start
	}
	silentFor := time.Since(lastSeen)
	if a.RejectsCertificate(name) { // its reports still arrive on an open connection, but WAL needs new ones
		silentFor = PeerSilenceTimeout
	}
	return NodeState{Ready: a.Readiness.IsReady(name), SilentFor: silentFor, level: a.Room.Level(name)}
}

// RejectsCertificate reports whether a peer's clock is so wrong that it accepts no new connection from this node.
func (a *Access) RejectsCertificate(peer string) bool {
	survey := a.n.Clocks()
	return survey.Decide(peer).State == clocks.Wrong && a.n.Certs.Validity().Excludes(survey.Times[peer])
}

// ReceivesWAL reports whether the primary archives to the named node's local repository.
func (a *Access) ReceivesWAL(v settings.Stored, name string) bool {
	return a.NodeState(name).isAvailable() && !a.LacksRoom(v, name)
}

// SingleRepoRunner writes a configuration for one node-local repository and returns its runner. It uses separate locks, because a
// backup to the other repository can take days.
func (a *Access) SingleRepoRunner(file string, v settings.Stored, repo int) (pgbackrest.Runner, error) {
	_, err := a.WriteConfig(file, v, func(c *pgbackrest.Config) {
		isWanted := func(name string) bool { return v.RepoNumber(name) == repo }
		c.Repos = localRepos(a.n, v.Disks, v.Settings.RetentionDays(), isWanted)
		c.LockDir = filepath.Join(c.LockDir, "one")
	})
	return a.Runner(file), err
}
