// Package take takes backups. It implements pgha backup now, which chooses the nodes, and the task that runs pgBackRest on one of them.
//
// Invariants:
//
//   - A backup holds no cluster lock, so it never delays a failover or switchover.
//   - A node takes one backup at a time.
//   - No older backup expires in favour of a new one before the new one has been checked.
package take

import (
	"pgha/internal/node"
	"pgha/internal/ops/backup/deletion"
	"pgha/internal/ops/backup/inventory"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
)

// Taker takes backups on this node, and asks other nodes to take them.
type Taker struct {
	n         *node.Node
	settings  *settings.Cache
	repos     *repository.Access
	deleter   *deletion.Deleter
	inventory *inventory.Inventory
	bundles   *recoverybundle.Keeper

	running runningBackup
}

// New returns a Taker. It starts no background work.
func New(
	n *node.Node, cache *settings.Cache, repos *repository.Access, deleter *deletion.Deleter, inv *inventory.Inventory,
	bundles *recoverybundle.Keeper,
) *Taker {
	return &Taker{n: n, settings: cache, repos: repos, deleter: deleter, inventory: inv, bundles: bundles}
}
