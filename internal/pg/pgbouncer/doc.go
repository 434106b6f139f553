// Package pgbouncer renders PgBouncer's configuration, speaks to its console, and
// has the SQL by which it learns of PostgreSQL's users.
//
// Invariants:
//
//   - Clients and PostgreSQL are spoken to over TLS alone. The console is reached
//     through a unix socket in a directory that only PgBouncer's user and root may
//     enter.
//   - No password and no verifier is written to disk.
//   - PgBouncer is never left paused: what holds clients back is not its business.
package pgbouncer
