// Package embedded runs one etcd member in this process and manages the membership of its cluster.
//
// # Invariants
//
//   - A member starts from its data on disk. Without data it either bootstraps the cluster (Config.Bootstrap, first node only) or
//     joins a cluster that lists it as a learner that has never run. A member that has run is never started from an empty
//     directory, because it would have forgotten its votes.
//   - Data is inspected before etcd opens it, because etcd exits on corruption. Corruption, a full disk, another cluster's data
//     and a removed member's data are rejected with an error that gives a remedy.
//   - The number of voters stays odd. DecideMembership and DecideLeaderPlacement are pure; the Server's methods apply their decisions.
//   - Stop returns regardless of the cluster's state.
//
// # Fatal errors
//
// etcd calls log.Fatal or log.Panic on an unrecoverable error, such as a failed WAL write or a broken invariant. Here both write
// the cause to Config.FatalFile, call Config.OnFatal, and then block the goroutine forever: nothing runs past the point where
// etcd would have exited, no lock is released, and no vote or write leaves this member. Done is closed and Err returns the cause.
// The owner must then exit the process, which is the only way to free the member's memory, locks and ports. The few panics in
// etcd and raft that bypass the logger cannot be caught and crash the process; the next Start inspects the data.
//
// The next Start reads the recorded cause. After a full disk it fails until there is space. After corruption, a lost directory or
// removal it fails as long as the same member's data exists. Other causes are logged and the start proceeds.
//
// # Corruption checks
//
// Start verifies the WAL checksums, reads every page and key of the database, and compares the two. etcd's InitialCorruptCheck is
// off: it queries every peer before serving, so one powered-off peer would delay each start by seven seconds. CompactHashCheck is
// off too, because a mismatch on one member blocks writes on all. Compare detects the same mismatches and reports whether the
// local member has diverged.
//
// # Snapshots
//
// SaveSnapshot writes this member's keyspace to one checksummed file and needs no quorum. Restore creates a single-member cluster
// from it, with new IDs so that members of the old cluster can never take part. Exchange atomically swaps the new data directory
// in.
//
// # Learners
//
// etcd's gRPC layer rejects most calls on a learner. A two-node cluster has a learner until a witness joins, and Patroni uses
// only its local member, so Patroni's calls are served on a learner too. They go through the leader, as on any follower.
//
// # Authorization
//
// etcd treats every client with a certificate from its CA as root, so this package serves the member's ports itself
// (listeners.go). Config.Caller and Config.Peer authenticate by certificate, and the pure function deniedAction authorizes
// requests. In-process calls, raft and the daemon's own requests bypass it.
//
// # Global state
//
// etcd's metrics and WAL segment size are process-wide. Several members can run in one process, as in the tests, but they share both.
package embedded
