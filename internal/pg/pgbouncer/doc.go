// Package pgbouncer renders PgBouncer's configuration, controls it through its admin console, and provides the SQL for its auth_query.
//
// Invariants:
//
//   - All client and server connections use TLS. The console is on a Unix socket in a directory that only PgBouncer's user and
//     root can enter.
//   - No password or verifier is written to disk.
//   - PgBouncer is never left paused: holding clients back is not its job.
package pgbouncer
