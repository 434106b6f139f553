// Package backup manages database backups and WAL archiving. It only assembles the packages below it, each of which has one job and
// states its own invariants. A package imports only packages that follow it in this list:
//
//   - [enable] turns backups on and off.
//   - [scheduler] decides when a backup is due, and publishes the status.
//   - [take] takes a backup.
//   - [otherwriter] detects another cluster that writes to the repository.
//   - [recoverybundle] has the recovery key and the recovery bundle.
//   - [diskguard] keeps backups and unarchived WAL from filling a disk.
//   - [deletion] decides and makes every deletion of a backup.
//   - [inventory] finds out what a repository can restore.
//   - [localrepo] maintains the repositories on the data nodes' own disks.
//   - [channel] connects pgBackRest to another data node.
//   - [repository] configures and runs pgBackRest.
//   - [archiving] watches and steers PostgreSQL's WAL archiver.
//   - [settings] holds the settings and the status in etcd.
//   - dates says which times the backups may trust.
package backup

import (
	"context"
	"os/exec"
	"sync/atomic"
	"syscall"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/archiving"
	"pgha/internal/ops/backup/channel"
	"pgha/internal/ops/backup/deletion"
	"pgha/internal/ops/backup/diskguard"
	"pgha/internal/ops/backup/enable"
	"pgha/internal/ops/backup/inventory"
	"pgha/internal/ops/backup/localrepo"
	"pgha/internal/ops/backup/otherwriter"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/scheduler"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/backup/take"
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	// User returns the PostgreSQL user.
	User func() *syscall.Credential
	// Command creates a process that runs as that user, in PostgreSQL's sandbox.
	Command func(ctx context.Context, path string, args ...string) *exec.Cmd
	// Executable is a path to pgha that the PostgreSQL user can run.
	Executable string
	// Programs installs pgBackRest.
	Programs *programs.Manager
	// DatabaseSize returns the size in bytes.
	DatabaseSize func(context.Context) (int64, error)
	// OlderClaims infers the claims of a node whose version declares none.
	OlderClaims func(ctx context.Context, n *node.Node, name string) []api.Claim
	// State returns the cluster's state and keys for the recovery bundle.
	State func(context.Context) ([]byte, error)
	// Generation returns this node's generation. ObserveGeneration receives a generation found in the repository and reports
	// whether it is superseded.
	Generation        func() selffence.Generation
	ObserveGeneration func(selffence.Generation) (superseded bool)
}

// Manager runs one node's share of the cluster's backups and WAL archiving.
type Manager struct {
	n *node.Node

	settings     *settings.Cache
	archiver     *archiving.Archiver
	repos        *repository.Access
	channel      *channel.Channel
	local        *localrepo.Maintainer
	inventory    *inventory.Inventory
	deleter      *deletion.Deleter
	diskGuard    *diskguard.Guard
	bundles      *recoverybundle.Keeper
	otherWriters *otherwriter.Detector
	taker        *take.Taker
	scheduler    *scheduler.Scheduler
	enabler      *enable.Enabler

	programs   *programs.Manager
	installing atomic.Bool // pgBackRest is being installed in the background
}

// New returns a Manager. It starts no background work.
func New(n *node.Node, deps Deps) *Manager {
	cache := settings.NewCache(n)
	repos := repository.New(n, cache, repository.Deps{
		User: deps.User, Command: deps.Command, Executable: deps.Executable, DatabaseSize: deps.DatabaseSize,
	})
	m := &Manager{n: n, settings: cache, repos: repos, programs: deps.Programs}
	m.archiver = archiving.New(n, cache)
	m.channel = channel.New(n, cache, repos)
	m.local = localrepo.New(n, cache, repos)
	m.inventory = inventory.New(n, cache, repos)
	m.deleter = deletion.New(n, cache, repos, deps.OlderClaims)
	m.diskGuard = diskguard.New(n, cache, repos, m.archiver, m.deleter)
	m.bundles = recoverybundle.New(n, cache, repos, deps.State, deps.Generation)
	m.otherWriters = otherwriter.New(n, cache, repos, m.bundles, deps.Generation, deps.ObserveGeneration)
	m.taker = take.New(n, cache, repos, m.deleter, m.inventory, m.bundles)
	m.scheduler = scheduler.New(n, cache, repos, m.inventory, m.otherWriters, m.taker, deps.Generation)
	m.enabler = enable.New(n, cache, repos, m.local, m.taker, deps.Programs)
	return m
}
