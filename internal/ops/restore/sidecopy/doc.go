// Package sidecopy implements pgha restore --beside and pgha restore drop. The side instance is a read-only restored copy that runs next to
// the live server. The operations choose a data node, whose [Keeper] holds the instance. psql reaches it through a relay.
//
// Invariants:
//
//   - A cluster has at most one side instance, on a replica if possible.
//   - The instance keeps its backup claimed. It is deleted when that claim is given up, or when the daemon stops.
package sidecopy
