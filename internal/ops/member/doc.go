// Package member manages cluster membership: it admits nodes that have a join token, and removes or replaces live and dead nodes.
//
// Invariants:
//
//   - A reachable node leaves on its own: it stops PostgreSQL first, then asks a remaining member to remove it.
//   - A node is never removed if etcd's quorum or the cluster's data depends on it.
//   - Every step is idempotent: any member can retry it after any failure.
package member
