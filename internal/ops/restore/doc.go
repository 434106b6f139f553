// Package restore assembles point-in-time recovery (PITR) for the daemon. Its subpackages do the work.
//
// The jobs:
//
//   - inplace replaces the data of the whole cluster, and undoes that. rescue decides how, if there is no primary.
//   - sidecopy runs a restored copy next to the live server. partial loads a table or a database from such a copy.
//   - check proves every week that the backups can be restored.
//   - freshhost restores a lost cluster on a new host.
//   - dropsearch finds when a table was dropped, points creates restore points, and heartbeat keeps quiet periods restorable.
//
// Every restore takes the same path:
//
//   - target parses what the operator asks for.
//   - selection chooses the backups and the timeline. planner gives it what the running cluster knows, and locate finds a time in the WAL.
//   - engine copies a backup, replays the WAL and verifies the result.
//
// They share worker (one job at a time, disk space, claims on backups), archivewal, datadirs, external and message.
// No subpackage imports this package.
//
// A temporary server stops with the daemon. After a crash, the next daemon kills leftover processes, including a running copy, and
// deletes their data before it admits a job.
package restore
