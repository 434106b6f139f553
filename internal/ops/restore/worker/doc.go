// Package worker has what all restores share on the data node that does their work: [Jobs] admits the work and reports its
// progress, [Disk] provides directories and free space, and [ClaimBackups] protects the backups that it reads.
//
// Invariants:
//
//   - A node runs one job at a time. Only the restore check gives way to another job.
//   - Every restore claims the backups before it chooses one, so that no node deletes what it reads.
//   - Jobs end with the daemon.
package worker
