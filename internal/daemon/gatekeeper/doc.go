// Package gatekeeper runs a data node's gate, the fence that lets clients reach only one writable PostgreSQL. It reports the
// state of PostgreSQL and Patroni to the gate, handles failures that cannot wait for Patroni's next loop, and routes HAProxy and
// its sessions to the gate owner.
//
// The gate's owner is the node that holds the write lease. To hold Patroni is to keep it stopped, and to wake it is to make it begin
// its next loop at once. A probe is the result of one periodic query of the local PostgreSQL.
//
// Invariants:
//
//   - The gate is installed, closed or as an earlier daemon left it, before any other component starts ([Keeper.Install]), and is
//     maintained until PostgreSQL has exited.
//   - PostgreSQL is promoted only after the gate has admitted this node: Patroni asks first.
//   - Decisions are pure functions (decideX), separate from their side effects.
package gatekeeper
