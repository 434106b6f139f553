// Package otherwriter detects that another cluster has written to the external repository: a successor that was restored elsewhere or
// started by a forced site move, a copy of a node, or this cluster itself before its hosts were reverted. It reads the generations in the
// recovery bundles, and compares WAL that the archive refuses.
//
// Invariant: a later generation stops this cluster, so it is passed on to the node only after a check has shown that it is no rival. A
// rival is a generation that began while this cluster kept running; it only raises an alarm.
package otherwriter

import (
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
)

// Detector searches the external repository for traces of another writer.
type Detector struct {
	n                 *node.Node
	settings          *settings.Cache
	repos             *repository.Access
	bundles           *recoverybundle.Keeper
	generation        func() selffence.Generation                  // returns this node's generation
	observeGeneration func(selffence.Generation) (superseded bool) // receives a generation that was found in the repository
}

// New returns a Detector. It starts no background work.
func New(
	n *node.Node, cache *settings.Cache, repos *repository.Access, bundles *recoverybundle.Keeper,
	generation func() selffence.Generation, observeGeneration func(selffence.Generation) (superseded bool),
) *Detector {
	return &Detector{
		n: n, settings: cache, repos: repos, bundles: bundles, generation: generation, observeGeneration: observeGeneration,
	}
}
