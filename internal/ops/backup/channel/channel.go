// Package channel lets pgBackRest reach another data node's repository and database without SSH. pgBackRest runs pgha backup-channel
// in its place. That command connects to the local daemon, which connects to the peer's daemon, which starts the remote pgBackRest.
//
// Invariants:
//
//   - The peer chooses only the kind of process. All paths come from the node that runs it.
//   - While backups are off, a peer can only read this node's local repository.
package channel

import (
	"pgha/internal/node"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
)

// Channel is this node's end of the connections between pgBackRest processes.
type Channel struct {
	n        *node.Node
	settings *settings.Cache
	repos    *repository.Access
}

// New returns a Channel. It starts no background work.
func New(n *node.Node, cache *settings.Cache, repos *repository.Access) *Channel {
	return &Channel{n: n, settings: cache, repos: repos}
}
