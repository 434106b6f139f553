// Package node is what everybody holds who works for a node: a part of its daemon, or an
// operation that an operator asked for. A [Node] knows what the last round has read of the
// cluster, asks the other members, their Patroni and their PostgreSQL, and tells of events
// and problems. What only the daemon can say or do, it gives to the node as a [Host].
//
// The package also judges how the whole cluster is, from what its members report.
//
// Invariants:
//
//   - It starts nothing, changes nothing on the host but notes of its own, and needs no
//     etcd server in the program.
//   - Who leads is read with a quorum, by [Node.Leadership]. What [Node.World] says may be
//     of the past.
//   - The judgement (assess) is a pure function of an observation.
package node
