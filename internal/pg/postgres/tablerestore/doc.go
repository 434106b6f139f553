// Package tablerestore copies one table from a recovered server into the live database.
//
// pg_dump supplies the definitions and their dependencies. The rows are streamed with COPY.
//
// Invariants:
//
//   - The recovered server is not changed, and plans no query on a user's table.
//   - The live database evaluates the table's expressions only as their owner: see package asowner.
//   - All changes to the live database are one transaction, which commits only if the row counts match.
//   - No existing object is dropped or replaced, and no existing row is changed.
package tablerestore
