// Package ops defines and runs operations: operator requests that act on the cluster and report their steps. Each operation is
// implemented in a subpackage, and the daemon registers them by name.
//
// Invariants:
//
//   - An operation uses only the handle of its node, never the daemon. Work on a host is delegated to that host.
//   - An operation is idempotent. The daemon owns it, and a command only follows it.
//   - Only the node of an operation says that it runs. Its record in etcd serves the day when that node is gone.
//   - One job resumes interrupted operations. A feature only says what is left ([Spec.Unfinished]).
//   - Before a step, an operation declares the state that an interruption would leave ([Run.IfAborted]).
package ops
