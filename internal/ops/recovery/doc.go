// Package recovery takes snapshots of the cluster's state and starts a new generation on one data node: from that node's etcd
// after the other members were lost, from a snapshot, or to move the cluster to that node's site (docs/design/architecture.md).
//
// Invariants:
//
//   - Only the operator declares a member lost; silence never does. A reachable member in service blocks a recovery.
//   - Another writer to the backup repository blocks it too. An unreachable repository does not.
//   - The cluster's state is unchanged until the new etcd is complete and in place. The old etcd directory is retained.
//   - No harmful stale state is restored: no leader, write lease, or replaced password or CA.
//   - Manual snapshots are never pruned.
//
// It is the only operations package that imports the etcd server, because it creates a member's data directory.
package recovery
