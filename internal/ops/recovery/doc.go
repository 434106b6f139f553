// Package recovery saves the cluster's state and begins the cluster anew from one of its data
// nodes: from that node's own etcd after the others were lost, or from a snapshot
// (docs/design.md).
//
// Invariants:
//
//   - That a member is lost is said by the operator, and never concluded from its silence. One
//     that answers keeps a recovery from beginning.
//   - Until the new etcd is whole and in its place, nothing has changed. The old one is kept.
//   - Of the past nothing comes back that could harm: no leader, no promise of a gate, no
//     password or CA that has been replaced.
//   - What an operator has saved is never pruned.
//
// Of all packages below node it is the only one with etcd's server in it: it makes a member's
// data directory.
package recovery
