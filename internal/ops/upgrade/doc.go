// Package upgrade performs a rolling upgrade of pgha while PostgreSQL, Patroni and HAProxy keep running. The daemon execs the new
// binary for a trial and installs it once it is healthy. Until then the previous version can take over again.
//
// Invariants:
//
//   - A binary is installed at all times, and it has already run on this node.
//   - A version on trial that exits, hangs or is not healthy in time is rolled back automatically.
//   - The next node is upgraded only when the cluster is healthy again, and the primary last.
//   - A node receives or starts only one binary at a time.
package upgrade
