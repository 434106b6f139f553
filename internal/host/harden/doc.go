// Package harden makes a Debian host fit for an audit, and takes that back.
//
// A Rule says what should hold; its items say where. Check and Plan only read.
// Apply changes what is not as wanted, rule by rule; Revert restores what was
// there. Both run as root from the command line, on a node or on any other host;
// the daemon, which may not write outside its own directories, only asks Drift.
//
// Invariants:
//   - The exact previous state of a thing is on disk before the thing is changed,
//     and stays there until it has been restored.
//   - What a path becomes is computed from its original and the rules that hold
//     it, never from an earlier result. So applying twice changes nothing, and one
//     of several rules that share a file can be reverted alone.
//   - A path that is neither as it was before pgha nor as pgha left it was changed
//     by somebody: it is shown and left alone, unless the operator forces it. What a
//     forced apply then finds takes the original's place, but for revert, which asks.
//   - A rule whose change does not validate, or does not bring what it wants, is
//     put back at once.
//   - A rule that could keep the operator out looks first for another way in.
//
// More than half of it are rules, of a few lines each. They stay together because what one
// changes others may hold too, and all of them are planned, applied and reverted as one.
package harden
