// Package programs manages Patroni (with PostgreSQL), HAProxy and PgBouncer on this host. It configures, starts and stops them,
// and detects package upgrades.
//
// Invariants:
//
//   - Managed processes outlive the daemon. The next daemon adopts them, and stops them only on a stop request.
//   - No process starts on a node that is shutting down or leaving: see [Holds].
//   - A new configuration is validated by its own program before it replaces the old file.
//   - Only the bootstrap node may initialize a database.
package programs
