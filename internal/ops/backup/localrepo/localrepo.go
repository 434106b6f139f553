// Package localrepo maintains the two local repositories of a cluster that has no external one. Each is on the disk of a data node.
// The primary archives WAL to both, and each node takes its own backups. The package chooses the two nodes, creates their repositories,
// excludes one that blocks archiving, and copies the WAL that it has missed when it returns.
//
// Invariants:
//
//   - A repository moves to another node only if its node has left the cluster or is not in the active site.
//   - A peer's repository that is unreachable or accepts no WAL is excluded, because it would block archiving to both.
package localrepo

import (
	"pgha/internal/node"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
)

// Maintainer keeps the local repositories in service while this node is the primary.
type Maintainer struct {
	n        *node.Node
	settings *settings.Cache
	repos    *repository.Access

	// Only [Maintainer.Reconcile] uses these fields.
	stall      archiveStall
	joinTokens joinTokens
}

// New returns a Maintainer. It starts no background work.
func New(n *node.Node, cache *settings.Cache, repos *repository.Access) *Maintainer {
	return &Maintainer{n: n, settings: cache, repos: repos, joinTokens: joinTokens{}}
}
