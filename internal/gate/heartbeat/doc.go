// Package heartbeat implements the heartbeat process, a small companion of the daemon that outlives it. It replies to other
// members from memory, without disk I/O, and so distinguishes a failed host from a slow etcd. [gate.HeartbeatMachine] makes the
// decisions; docs/design/heartbeat.md has the protocol and its proof.
//
// In every profile it measures periods in which no member replies ([Gap]). If the profile enables the heartbeat lease, it also
// renews the owner's lease in the kernel and revokes the lease of a failed owner.
//
// Invariants:
//
//   - All configuration comes from the daemon over a root-only socket, and stays in effect when the daemon exits.
//   - No message is processed before its HMAC is verified. A reply counts once, and only for its own request.
//   - Each pair of members has its own key, so no member can reply in another's name.
package heartbeat
