// Package target parses and formats what a restore is asked for: a time, a restore point, a WAL position or the latest state.
//
// Invariants:
//
//   - An ambiguous time is refused, never guessed. That includes a time without a zone.
//   - [Parse] reads the result of [Target.String] as the same time, point or position.
package target
