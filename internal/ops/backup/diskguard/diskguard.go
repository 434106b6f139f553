// Package diskguard keeps backups and unarchived WAL from filling this node's disks. It measures them, and does what
// [deletion.Decide] chooses. As the last resort it suspends archiving, so that PostgreSQL deletes unarchived WAL, and resumes it later.
//
// Invariants:
//
//   - The guard never waits for a running backup.
//   - Archiving is suspended only with a recent cluster state, and only after the backups were considered for deletion.
package diskguard

import (
	"pgha/internal/node"
	"pgha/internal/ops/backup/archiving"
	"pgha/internal/ops/backup/deletion"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
)

// Guard watches the disks of this node's repository and WAL.
type Guard struct {
	n        *node.Node
	settings *settings.Cache
	repos    *repository.Access
	archiver *archiving.Archiver
	deleter  *deletion.Deleter
}

// New returns a Guard. It starts no background work.
func New(
	n *node.Node, cache *settings.Cache, repos *repository.Access, archiver *archiving.Archiver, deleter *deletion.Deleter,
) *Guard {
	return &Guard{n: n, settings: cache, repos: repos, archiver: archiver, deleter: deleter}
}
