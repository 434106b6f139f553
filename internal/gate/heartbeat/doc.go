// Package heartbeat is the program that keeps a member in contact with the others: a
// small process beside the daemon, which outlives it. It answers them from memory,
// without a disk, and so tells a host that is gone from one whose etcd is slow. What
// it decides is in [gate.Heart]; docs/contact.md has the protocol and its proof.
//
// In every profile it measures for how long nobody has answered this host ([Gap]).
// Only where the cluster's profile asks for it does it hold an owner's gate open, in the
// kernel, and close that of an owner that is gone.
//
// Invariants:
//
//   - It knows nothing but what its daemon has told it over a socket of root's, and
//     goes on by that when the daemon is gone.
//   - Nothing that comes over the network is looked at before its authentication code
//     is found right. An answer counts once, for the question that it was given to.
//   - Each pair of members has a key of its own: none can answer in another's name.
package heartbeat
