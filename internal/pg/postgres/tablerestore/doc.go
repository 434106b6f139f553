// Package tablerestore copies one table from a recovered server into the live database.
//
// pg_dump supplies the definitions and their dependencies. The rows are streamed with COPY.
//
// Invariants:
//
//   - The recovered server is only read.
//   - All changes to the live database are one transaction, which commits only if the row counts match.
//   - No existing object is dropped or replaced, and no existing row is changed.
package tablerestore
