// Package pgbackrest configures and runs pgBackRest, and parses its output. It deals with repositories and one PostgreSQL
// instance, and knows nothing about clusters.
//
// Invariants:
//
//   - Failures are never silent. pgBackRest exits successfully for a damaged or unreadable repository and for missing WAL; this
//     package reports errors or gaps.
//   - Data is encrypted before it leaves the host, and sent over verified TLS or SSH.
//   - Command lines and errors contain no secrets, and no bytes decrypted with a wrong passphrase.
//   - WAL is never dropped to free space: archive-push-queue-max is not set, because it reports dropped WAL as archived.
package pgbackrest
