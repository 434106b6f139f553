// Package kernel implements the gate in nftables: TCP to and from PostgreSQL's port passes only until a deadline that the kernel
// enforces. Once [Kernel.Open] has returned, no process is needed to close the gate.
//
// The table "inet pgha_gate" contains:
//
//	set owner, set replica     the port, with a timeout, while the gate is open
//	set moved                  the port, while ownership is known to have moved
//	chain guard                meta time < WALL accept
//	chain input, chain output  the hooks, before filter's own chains
//
// A packet to the port (input) or from it (output) passes if the port is in "replica" or "owner" and the guard accepts. Otherwise
// it is counted and dropped, or answered with a reset while the port is in "moved".
//
// Invariants:
//
//   - Two clocks must both allow a packet. The element's timeout starts when the kernel receives the batch, so a process
//     suspended between computing and sending it would open the gate too late. The guard, an absolute wall-clock deadline
//     computed once at the start, prevents that. A forward step of the wall clock closes the gate until the next refresh; the
//     timeout covers a backward step.
//   - Every change is one batch. No packet finds the gate closed during a refresh or the transition from replica to owner, or
//     open longer than the old or the new state allows.
//   - At most one of "owner" and "replica" holds the port.
//   - Without a correct table there is no gate. [Kernel.Install], [Kernel.CloseGate] and [Kernel.SetMoved] therefore read the
//     whole table back, and replace it with a closed table if it differs.
//   - A correct table is never replaced, so a daemon restart does not affect open connections.
//   - Other tables cannot open the gate: an accept ends only its own chain, and a drop is final. Loopback is not exempt. Unix
//     sockets are not gated.
package kernel
