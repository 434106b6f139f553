// Package hostfirewall manages a node's host firewall. It allows the sources that the member list and the settings name, restores
// the rules after outside changes, and changes the firewall settings of all nodes. It also makes the node connect from the
// address that the other firewalls allow, and reports local containers that its own firewall blocks.
//
// Invariants:
//
//   - A change that could lock an operator out runs as a trial, with a deadline stored on each node's disk. Confirming it writes
//     the settings. An unconfirmed trial is rolled back, by a separate guard process if no daemon is running.
//   - From boot until the daemon starts, the host has the same rules as before.
//   - An operator's rule that has become invalid is skipped and reported; the other rules stay.
//   - A node's response to a change is a pure function of an observation (decideChange).
package hostfirewall
