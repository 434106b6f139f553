// Package selffence takes this node out of service if it was removed, if the cluster started a new generation without it, or if
// its disk was rolled back. Nodes exchange this information with each other and with former members.
//
// Invariants:
//
//   - A statement counts only if cluster.DecideStanding believes it. A signed later generation counts from any sender.
//   - A detached copy and its original never learn of each other's generations.
//   - A fenced node stays out of service across restarts, until it is reset or starts a new generation itself.
//   - A node that follows a new generation accepts no write until it has left the old etcd cluster, also across restarts.
//   - The gate closes first, before the state is persisted or any process is stopped.
//   - A node that reaches no peer continues: alone it has no quorum and can do no harm.
//   - A mark is on disk before any peer sees it. A peer that has seen a mark this node lacks has therefore seen a newer disk.
package selffence
