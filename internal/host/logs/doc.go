// Package logs reads what a node has written down, puts the records of several
// nodes in the order of their time, and writes the daemon's own to the journal.
//
// Invariants:
//
//   - Records of one node stay in the order in which it wrote them, whatever its
//     clock did.
//   - Reading needs no daemon: the files are enough.
//   - A line that cannot be understood is shown as it is, never left out.
package logs
