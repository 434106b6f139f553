// Package recoverybundle provides what a restore on new hosts needs besides the backups. The recovery bundle in the repository has the
// cluster's settings and keys. The recovery key, which the operator saves, locates the repository and decrypts the bundle.
//
// Invariants:
//
//   - PostgreSQL's user knows the repository's passphrase, but cannot decrypt a bundle, which holds the CA's key.
//   - Each node and generation writes its own file, so a slow or returning node cannot replace a newer bundle.
package recoverybundle

import (
	"context"

	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
)

// Keeper keeps this node's recovery bundles current.
type Keeper struct {
	n           *node.Node
	settings    *settings.Cache
	repos       *repository.Access
	exportState func(context.Context) ([]byte, error) // returns the cluster's state and keys
	generation  func() selffence.Generation           // returns this node's generation
}

// New returns a Keeper. It starts no background work.
func New(
	n *node.Node, cache *settings.Cache, repos *repository.Access, exportState func(context.Context) ([]byte, error),
	generation func() selffence.Generation,
) *Keeper {
	return &Keeper{n: n, settings: cache, repos: repos, exportState: exportState, generation: generation}
}
