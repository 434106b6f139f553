// Package supervisor starts, watches and restarts processes that must outlive the supervising process. It has no knowledge of the
// programs that it runs.
//
// Invariants:
//
//   - A child never depends on its supervisor: it has its own session, writes to a file instead of a pipe, and has no
//     parent-death signal. It is killed only by [Process.Stop], [Process.StopBy], [Process.Kill], [Process.Restart], a failed
//     health check, or the replacement of a leftover with another configuration.
//   - At most one child runs per name. A lock file excludes a second supervisor, and [Process.Start] adopts or terminates any
//     leftover, a child of a dead supervisor. It checks the PID file, then scans /proc for the marker, which covers a crash
//     between the fork and writing the PID file.
//   - Signals and waits never use a bare PID: a pidfd is opened first, and proves that the PID was not reused while the identity
//     (boot, start time, marker) was read. Only specific children are reaped, never "any child".
//   - One goroutine owns the state of a process. Every change goes through one function, which logs it, stores it in a ring
//     buffer and notifies subscribers.
//   - A child with Spec.Confine is executed through package confine or not at all. A leftover is adopted regardless of its
//     confinement, which its status shows.
//   - Decisions on leftovers and restart delays are pure functions (leftover.go, loop.go).
//
// Spec.RunDir, which should be on a tmpfs, holds NAME.pid (identity of the running child), NAME.tail (read offset in its output)
// and NAME.lock.
package supervisor
