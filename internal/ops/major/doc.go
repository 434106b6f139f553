// Package major brings the whole cluster to another major version of PostgreSQL, and back.
// The primary's data is taken over in place, by links; a replica keeps its own as the way
// back, and copies the new primary.
//
// Invariants:
//
//   - One key in etcd says how far it is, and is written before what belongs to it is done.
//     Each node follows it by itself; all that is done in one phase can be done again.
//   - Until the new version may start nothing is lost by whatever is cut off: the old data of
//     every node is whole, and the cluster goes back to it by itself.
//   - From then on no old data can become the cluster's again but by the operator's word:
//     PostgreSQL does not run on it, and the cluster has another system identifier.
//   - Two versions never serve at the same time: all nodes have stopped before one starts.
//   - Old data that is a way back is removed by Finish alone.
package major
