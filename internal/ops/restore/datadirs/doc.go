// Package datadirs inspects, moves and deletes data directories, with the tablespaces and the WAL that they link to.
//
// Invariants:
//
//   - Each move and deletion can be repeated after an interruption. A move never replaces an existing directory.
//   - An unreadable directory is an error and never counts as empty, because callers delete or overwrite what seems unused.
//   - In a directory that pgha has not created, only PostgreSQL's own files are deleted.
package datadirs
