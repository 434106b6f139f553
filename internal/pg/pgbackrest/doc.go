// Package pgbackrest runs pgBackRest, which copies a PostgreSQL with its WAL to a store
// and back: its configuration, its verbs, and what it answers. It knows stores and one
// PostgreSQL, and nothing of a cluster.
//
// Invariants:
//
//   - Who fails says so: pgBackRest ends with success for a damaged store, an unreadable
//     one and one without the WAL that it should have. Here these are errors or gaps.
//   - What leaves the host is encrypted before, and travels over verified TLS.
//   - No secret is on a command line or in an error, and no bytes that a wrong passphrase
//     has made of a file.
//   - WAL is never dropped to make room: archive-push-queue-max is not set, as it reports
//     success for what it has thrown away.
package pgbackrest
