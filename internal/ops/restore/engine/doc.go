// Package engine turns a backup into a verified database. Every kind of restore uses it: [Recovery] copies a backup into a [Workspace],
// replays the WAL in a temporary [Server], verifies the result, and tries the plan's next backup if that can help.
// kinds.go has the kinds of recovery, and errors.go the failures that decide about another attempt.
//
// Invariants:
//
//   - A temporary server archives no WAL, listens only on a Unix socket, and runs no subscriptions or scheduled jobs.
//   - A server next to the live one cannot reach the live tablespaces, regardless of the WAL that it replays.
//   - While the live server runs, a recovery yields CPU and I/O to it.
//   - After an error no server runs.
//   - Data that will serve clients is marked as unfinished from the start of its copy until its clean shutdown.
//   - The new timeline of such data has an unused ID, and all its WAL is queued for archiving.
package engine
