// Package deletion deletes backups: those that have expired, and earlier ones if a disk or the next backup lacks space.
//
// Invariants:
//
//   - [Decide], a pure function, decides every deletion of a backup or of WAL.
//   - The last good full backup of the current timeline is never deleted, nor is a backup that a restore has claimed.
//   - If pgha cannot check whether a backup is still needed, the backup stays.
package deletion

import (
	"context"
	"sync"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
)

// Deleter gathers the facts for [Decide] and deletes the backups that it chooses.
type Deleter struct {
	n           *node.Node
	settings    *settings.Cache
	repos       *repository.Access
	olderClaims func(ctx context.Context, n *node.Node, name string) []api.Claim // infers the claims of a node whose version declares none

	deleteMu sync.Mutex // held while backups are chosen for deletion and deleted
	// reclaimHasFailed limits a lasting failure to one event. deleteMu guards it.
	reclaimHasFailed bool
}

// New returns a Deleter. It starts no background work.
func New(
	n *node.Node, cache *settings.Cache, repos *repository.Access,
	olderClaims func(ctx context.Context, n *node.Node, name string) []api.Claim,
) *Deleter {
	return &Deleter{n: n, settings: cache, repos: repos, olderClaims: olderClaims}
}
