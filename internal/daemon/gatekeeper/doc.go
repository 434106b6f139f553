// Package gatekeeper runs a data node's gate, the fence that lets clients reach only one writable PostgreSQL. It reports the
// state of PostgreSQL and Patroni to the gate, handles failures that cannot wait for Patroni's next loop, and routes HAProxy and
// its sessions to the gate owner.
//
// Invariants:
//
//   - The gate is installed, closed or as an earlier daemon left it, before any other component starts ([New]), and is maintained
//     until PostgreSQL has exited.
//   - PostgreSQL is promoted only after the gate has admitted this node: Patroni asks first.
//   - Decisions are pure functions (decideX), separate from their side effects.
package gatekeeper
