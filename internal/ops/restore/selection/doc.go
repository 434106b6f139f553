// Package selection chooses the backups and the timeline for a target. [Selector.Plan] lists the repositories and returns the candidates,
// best first. [Plan.FindStop] then finds the WAL position of a target time. The package starts no server and needs no cluster.
//
// Invariants:
//
//   - A target behind a gap in the WAL is refused, because PostgreSQL would end its recovery at the gap and report success.
//   - A restore to a time follows the timeline that clients used at that time.
//   - A time that does not identify one state, because a clock was wrong, is refused with the positions that it may mean.
package selection
