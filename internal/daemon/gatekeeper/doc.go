// Package gatekeeper keeps this data node's gate, which lets clients reach the one
// PostgreSQL that may take writes. It tells the gate what PostgreSQL and Patroni do, does
// at once what cannot wait for Patroni's next round, and leads HAProxy and its sessions to
// the gate's owner.
//
// Invariants:
//
//   - The gate is in the kernel, shut or as an earlier daemon has left it, before anything
//     of the node starts ([New]), and is kept until PostgreSQL has ended.
//   - PostgreSQL is promoted only once the gate has admitted this node: Patroni asks first.
//   - Decisions are pure functions (decide…); effects stand elsewhere.
package gatekeeper
