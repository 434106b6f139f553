// Package partial restores one table or one dropped database into the running cluster. It gets a side instance from package sidecopy, and
// the [Loader] on that node copies the data to the primary.
//
// Invariants:
//
//   - An existing table or database is never overwritten.
//   - A side instance that was made for the restore is deleted afterwards. One that existed before is kept.
package partial
