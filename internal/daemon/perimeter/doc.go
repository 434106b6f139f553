// Package perimeter is the firewall of a node's host: it has the kernel let in whom the
// roster and the settings name, puts that right when somebody else changes it, and changes
// the settings of all nodes' firewalls.
//
// Invariants:
//
//   - A change that could shut an operator out is tried by each node until a deadline on
//     its own disk. To confirm it is to write the settings, and a node whose trial ends
//     unconfirmed is back at them, by a process of its own should no daemon be there.
//   - Between the boot and the daemon's start the host is as shut as it was before.
//   - A rule of the operator that no longer fits is left out alone, and told of.
//   - What a node does with a change is a pure function of an observation (decide).
package perimeter
