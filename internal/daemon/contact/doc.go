// Package contact keeps this member's heart: the process beside the daemon that stays in
// contact with the other members (docs/contact.md). It starts it, tells it who they are,
// brings it the gate's orders and the gate its news, and keeps what it has measured.
//
// Invariants:
//
//   - The heart outlives the daemon, and ends with the node.
//   - Each pair of members has a key of its own, made of a secret that only the member
//     which is asked has. It goes over the members' API and is nowhere on a disk.
package contact
