// Package postgres monitors the local PostgreSQL server with low latency. On request it terminates replication connections or
// kills a hung server. It never starts a server.
//
// Invariants:
//
//   - A [Probe] only states facts verified after Probe.At: the clock is read before the query is sent. Any doubt yields [Unknown].
//   - [Gone] is always proved: there is no postmaster (by process identity, not just PID), and no process is attached to the
//     server's shared memory. Backends of a killed postmaster can still finish and acknowledge a commit, so Gone waits until all
//     have exited.
//   - [Primary] and [Recovery] are reported by the server itself, over a connection to a child of the watched postmaster, which
//     was still alive after the response.
//   - A server that returns an error is alive. [Hung] means that, for at least two probes, it did not respond on the persistent
//     connection or on new connections, or its commits waited for a disk that made no progress at all. Time during which this
//     process was suspended does not count.
//   - The postmaster is watched through a pidfd, so its exit is detected immediately, even during a query.
//   - [Reader] reads [Stats] on a separate connection as a read-only role, so they never delay a probe. They are never cached.
//   - An [Inspector] stays in a database for at most 2 s, and its cost per minute does not grow with the number of databases.
//
// Only one probe is in flight at a time. Probes use a persistent superuser connection over the unix socket, so neither exhausted
// connection slots nor a fenced port can block them. New connections are tested separately, because existing connections keep
// working when the postmaster is suspended.
package postgres
