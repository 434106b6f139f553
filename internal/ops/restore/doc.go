// Package restore implements point-in-time recovery (PITR). Most restores leave production untouched: a data node starts a
// scratch server from a backup, next to the live server. An in-place restore replaces the data of the whole cluster in several
// phases.
//
// Every kind of restore gets its backups and timeline from [selector], and runs through [recovery].
//
// Invariants:
//
//   - A scratch server archives no WAL, listens only on a Unix socket, and runs no subscriptions or scheduled jobs.
//   - A scratch server cannot reach the live tablespaces, regardless of the WAL that it replays.
//   - A scratch server yields CPU, I/O and disk space to the live server.
//   - Every restore claims the backups before it chooses one, so that no node deletes what it reads.
//   - A scratch server stops with the daemon. After a crash, the next daemon kills leftover processes, including a running copy,
//     and deletes their data.
//   - An in-place restore is stored in etcd before any server stops. Each phase is idempotent, so an interrupted restore can be
//     resumed with the same command or rolled back.
//   - No PostgreSQL serves while the data is replaced. Replicas stop before the primary and start after it, which prevents split-brain.
//   - A restore needs no data directory. If no node has usable data, it needs no other data node either: see [DecideRescue].
//   - Without --discard, a restore moves the former data aside and never deletes it. It deletes only in directories reserved for
//     copies from the repository.
//   - Each timeline is archived from its start and each fork is recorded, so a later restore follows the timeline that was active
//     at its target.
package restore
