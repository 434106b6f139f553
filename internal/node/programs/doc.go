// Package programs runs Patroni with its PostgreSQL, HAProxy and PgBouncer on this host:
// their configuration, their start and end, and what packages have replaced of them.
//
// Invariants:
//
//   - The programs outlive the daemon. The next one adopts them, and stops them only when
//     it was asked to stop.
//   - Nothing is started on a node that has ended for good: see [Holds].
//   - A configuration is checked by its own program before it takes the old one's place.
//   - Only the founder of a cluster may initialise a database.
package programs
