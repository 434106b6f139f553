// Package rescue decides whether and where a cluster without a primary can be restored. A rescue is an in-place restore of a cluster that
// has no usable data, or only older data than the restore. It cannot first archive the last commits, and it does not wait for data nodes
// that may be lost for good.
//
// During an outage, each node's [RepositoryWatch] reports how far its repository and its remaining WAL get. [Decide] compares these
// reports, and package inplace runs the restore.
//
// Invariants:
//
//   - A rescue is refused while a node in service has usable data that the restore might not cover.
//   - The restoring node checks that again after all servers have stopped, because the reports may be outdated.
package rescue
