// Package check implements the weekly restore check, which proves that the backups can be restored. The primary starts the operation when
// it is due, and chooses a node. The [Checker] there restores the latest state, reads all of it, and deletes the copy.
//
// Invariants:
//
//   - A finding is part of the stored result. An error means that the check could not run, and leaves the last result as it is.
//   - Damage is reported until a later check has read intact data.
package check
