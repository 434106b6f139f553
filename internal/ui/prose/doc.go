// Package prose has what the terminal and the web page share of their sentences: whether clients can write, where the commands in a
// sentence are, and how it is wrapped.
//
// Invariants:
//
//   - A command is never broken, and text that quotes a user is never offered as a command.
//   - Wrapping keeps every word and its order.
package prose
