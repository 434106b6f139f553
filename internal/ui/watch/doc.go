// Package watch shows a live view of a cluster in a terminal, from which an operator can start a switchover or node maintenance.
// Without a terminal it prints a line per change.
//
// Invariants:
//
//   - It uses the data and wording of pgha status and pgha events, and makes no decisions about the cluster.
//   - Nothing changes until the operator confirms a prompt with y, and the request is exactly the plan in that prompt.
//   - Stale data is always marked: while the daemon does not respond, the screen shows since when and why.
//   - The model is a pure function of its messages. All waiting and all daemon calls are in poller.go and run.go.
//   - No state is conveyed by colour alone.
package watch
