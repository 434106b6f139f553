// Package doctor says what is wrong with a node or a cluster, why that matters and
// which command mends it.
//
// It works in two steps. Each node looks at itself ([Look]), in its daemon or, when
// that is down, in the command line; what it finds are plain values, the [Facts].
// Then whoever was asked judges the facts of all nodes side by side ([Judge]).
//
// Invariants:
//
//   - A check is a pure function of the facts. It reads no file and no clock.
//   - A source of facts is bounded in time and fails alone. What could not be read
//     is a finding; no check passes for want of facts.
//   - Looking changes nothing, but for a few small files that are written to
//     etcd's disk, timed and removed.
//   - A repair says what it will do before it does it, and is a command that an
//     operator could type.
package doctor
