// Package heartbeatproc manages the heartbeat process, which runs next to the daemon and exchanges heartbeats with the other members
// (docs/design/heartbeat.md). It starts the process, gives it the member list, relays configuration and status between it and the gate,
// and saves the gaps that it measures.
//
// Invariants:
//
//   - The heartbeat process outlives the daemon, and stops with the node.
//   - Each pair of members has its own key, derived from a secret that only the responding member has. The key is sent over the
//     member API and never written to disk.
package heartbeatproc
