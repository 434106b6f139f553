// Package watch shows a cluster live in a terminal, and lets an operator hand the
// primary over and take a node out of service from there. Without a terminal it
// writes a line for each change instead.
//
// Invariants:
//
//   - It knows what pgha status and pgha events know, and says it in the same
//     words. It decides nothing about the cluster.
//   - Nothing is changed before a question that says what will happen was answered
//     with y; what is asked for is what the question said.
//   - What is on the screen is never older than it says: while the daemon does not
//     answer, the screen says since when and why.
//   - The model is a pure function of the messages that it has got; all that waits
//     or speaks to the daemon stands in feed.go and run.go.
//   - No state is told by colour alone.
package watch
