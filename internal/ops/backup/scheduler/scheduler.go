// Package scheduler decides when a backup is due, and starts it. It also scans each repository at intervals and publishes its status.
//
// Invariants:
//
//   - Only the primary schedules, and it learns of earlier backups from the repository, so a failover neither skips nor repeats one.
//   - No backup starts while the repository is unreadable, a clock is wrong, or a restore or a major upgrade may yet replace
//     the database.
package scheduler

import (
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/inventory"
	"pgha/internal/ops/backup/otherwriter"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/backup/take"
)

// Scheduler starts the backups that are due.
type Scheduler struct {
	n            *node.Node
	settings     *settings.Cache
	repos        *repository.Access
	inventory    *inventory.Inventory
	otherWriters *otherwriter.Detector
	taker        *take.Taker
	generation   func() selffence.Generation // returns this node's generation
}

// New returns a Scheduler. It starts no background work.
func New(
	n *node.Node, cache *settings.Cache, repos *repository.Access, inv *inventory.Inventory, otherWriters *otherwriter.Detector,
	taker *take.Taker, generation func() selffence.Generation,
) *Scheduler {
	return &Scheduler{
		n: n, settings: cache, repos: repos, inventory: inv, otherWriters: otherWriters, taker: taker, generation: generation,
	}
}
