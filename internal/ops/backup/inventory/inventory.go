// Package inventory finds out what a repository holds and which times it can restore: its backups, the gaps in its WAL, and the
// backups that are damaged or suspect. It builds the status that pgha backup shows. It deletes nothing.
//
// Invariant: every time in the reported recovery window is restorable. The window spans no gap in the WAL, no change of the major version
// and no CREATE TABLESPACE.
package inventory

import (
	"pgha/internal/node"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
)

// Inventory examines the repositories.
type Inventory struct {
	n        *node.Node
	settings *settings.Cache
	repos    *repository.Access

	tablespaces tablespaceLog
}

// New returns an Inventory. It starts no background work.
func New(n *node.Node, cache *settings.Cache, repos *repository.Access) *Inventory {
	return &Inventory{n: n, settings: cache, repos: repos}
}
