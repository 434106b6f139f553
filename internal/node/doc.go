// Package node holds the state and clients that all components and operations of the daemon share. A [Node] caches the cluster
// state from the last reconcile pass, connects to the other members and their Patroni and PostgreSQL, and records events and
// problems. The daemon supplies its callbacks as a [Deps].
//
// Invariants:
//
//   - The package starts nothing, changes only its own state files on the host, and needs no etcd server in the binary.
//   - [Node.Leadership] is a quorum read. [Node.World] may be stale.
package node
