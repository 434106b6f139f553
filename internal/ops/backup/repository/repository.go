// Package repository gives this node access to the backup repositories. It writes pgBackRest's configuration files, runs pgBackRest
// with them, renews the SAS of a managed identity, and knows which repositories can receive WAL.
//
// A cluster has either one external repository, which all data nodes share, or a local repository on the disk of each of two data nodes.
// Repositories that it used earlier remain readable.
//
// Invariants:
//
//   - A repository has the same number on all nodes: 1 and 2 are the local ones, and [External] is the external one.
//   - An external repository is always encrypted.
//   - No WAL is added to a former repository.
//   - A SAS never leaves the node that obtained it.
package repository

import (
	"context"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
)

// Deps holds what [Access] needs from the daemon.
type Deps struct {
	// User returns the PostgreSQL user.
	User func() *syscall.Credential
	// Command creates a process that runs as that user, in PostgreSQL's sandbox.
	Command func(ctx context.Context, path string, args ...string) *exec.Cmd
	// Executable is a path to pgha that the PostgreSQL user can run.
	Executable string
	// DatabaseSize returns the size in bytes of what a backup copies.
	DatabaseSize func(context.Context) (int64, error)
}

// Access is this node's access to the repositories.
type Access struct {
	Deps
	// Engine returns the engine and the number of the repository that this node backs up to, which is 0 if it has none. The engine
	// is nil while backups are off. Tests replace the function.
	Engine func() (Engine, int)
	// FreeSpace returns the bytes that a backup may use, or a negative number if unknown. Tests replace the function.
	FreeSpace func() int64
	// StartedAt is the start of the daemon. A peer's silence counts from then at the earliest.
	StartedAt time.Time
	// Readiness and Room decide which local repositories receive WAL.
	Readiness Readiness
	Room      Room

	n         *node.Node
	settings  *settings.Cache
	sas       sasCache
	prepareMu sync.Mutex // held while a local repository is created or a stanza is upgraded
	// sideFilesMu keeps a new side file until the configuration that names it is written.
	sideFilesMu   sync.Mutex
	configVersion atomic.Uint64
}

// New returns an Access. It starts no background work.
func New(n *node.Node, cache *settings.Cache, deps Deps) *Access {
	a := &Access{Deps: deps, StartedAt: time.Now(), n: n, settings: cache}
	a.Engine, a.FreeSpace = a.openEngine, a.measureFreeSpace
	return a
}
