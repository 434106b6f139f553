// Package ops says what an operation is: something that an operator asks a node for, which
// decides about the cluster and tells its steps. Each has a package of its own below this
// one, and the daemon has them in one table, by name.
//
// Invariants:
//
//   - An operation has the handle of the node that it runs on, and nothing of that node's
//     daemon. What is to be done on a host, it has that host do.
//   - It can be repeated, and ends with the command line that asked for it.
//   - What it leaves behind if it is cut off, it says before it gets there ([Run.Leaves]).
package ops
