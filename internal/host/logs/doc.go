// Package logs reads a node's log files, merges the records of several nodes by time, and writes the daemon's log to the systemd journal.
//
// Invariants:
//
//   - A node's records stay in the order they were written, even if its clock jumped.
//   - Reading needs only the files, not the daemon.
//   - A line that cannot be parsed is shown verbatim, never dropped. The audit has only the records that it can parse.
package logs
