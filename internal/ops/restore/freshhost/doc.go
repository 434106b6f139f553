// Package freshhost restores a lost cluster's data, or clones a running cluster, on a host that has no database and no daemon yet.
// Package setup calls it.
//
// Invariants:
//
//   - Missing disk space, libraries and locales can be detected before the copy, which may take hours.
//   - After a [ResumableError] the copied files are kept, and the next attempt copies only those that differ.
//   - A clone never writes to the repository of its original.
package freshhost
