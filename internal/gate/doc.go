// Package gate prevents split-brain. It decides which node's kernel may pass client traffic to a writable PostgreSQL, and ensures
// that at most one does.
//
// One etcd key, the [Record], names the gate owner, which holds the write lease and renews it periodically with a transaction.
// Each committed renewal lets the owner's kernel pass traffic for one promise (the lease duration), counted from before the
// renewal was sent. When renewals stop, the kernel closes the gate without the help of any process. A node that has waited longer
// than the promise then takes the record and Patroni's leader key in one transaction. See docs/design/fencing.md for the protocol, its
// assumptions and its proof.
//
// With the "instant" profile the gate also requires a heartbeat lease, which other members grant from memory ten times a second;
// see [HeartbeatMachine]. When the owner's heartbeats stop, the other members revoke that lease and need not wait for the
// promise. See docs/design/heartbeat.md.
//
// Invariants:
//
//   - Traffic between clients and a writable PostgreSQL passes only through the owner's nftables set element, in both directions.
//   - That element expires no later than the committed promise or, without a quorum, the oath of all other members (their
//     agreement not to take over).
//   - The owner counts a promise from before sending it; other members count from after receiving it.
//   - A node becomes the owner only after all promises of the previous owner have expired, by the candidate's clock plus a
//     margin, or after that owner has released the gate. An owner releases only after its kernel has confirmed that the gate is
//     closed, and reopens only after another commit.
//   - Only the owner is promoted, and never while its replica element may remain.
//   - A record lists heartbeat peers only while the kernel is known to require heartbeats, and the kernel requires them until a
//     record without peers is committed. A member that has revoked a revision never grants a heartbeat lease for it again.
//   - A lost response counts as the worse outcome. Each transaction is sent once and compares the record's revision, so applying
//     it late is harmless.
//   - Kernel state is unknown until confirmed. An unconfirmed request to open counts as promised, and an unconfirmed request to
//     close does not count as closed.
//
// Files:
//
//   - record.go: the record and the input and output types.
//   - decide.go: pure functions from an observation to a decision and its reason.
//   - machine.go: the [Machine], which holds the state between decisions and does no I/O. The simulation drives it, as does
//     [Gate] in gate.go with the real etcd, kernel and clock.
//   - heartbeat.go and heartbeat_lease.go: the [HeartbeatMachine] and the Machine's side of the heartbeat lease. Subpackage
//     heartbeat has the process.
//   - guards.go: the safety rules that mutation tests disable one at a time.
//   - wal.go, commits.go and loss.go: which nodes have the acknowledged commits, and what a promotion would lose.
//   - sites.go: the rules for remote nodes and for a site move.
//   - status.go: status reporting and failover timing.
//
// Subpackage kernel has the nftables side.
package gate
