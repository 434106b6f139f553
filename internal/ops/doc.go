// Package ops defines and runs operations: operator requests that act on the cluster and report their steps. Each operation is
// implemented in a subpackage, and the daemon registers them by name.
//
// Invariants:
//
//   - An operation uses only the handle of its node, never the daemon. Work on a host is delegated to that host.
//   - An operation is idempotent, and stops with the command that requested it.
//   - Before a step, an operation declares the state that an interruption would leave ([Run.IfAborted]).
package ops
