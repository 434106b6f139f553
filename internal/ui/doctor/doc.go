// Package doctor diagnoses a node or a cluster. Each finding has its impact and a command that repairs it.
//
// First each node gathers its own [Facts] with [Collect], in the daemon or, if that is down, in the CLI. Then the caller checks
// the facts of all nodes together with [Evaluate].
//
// Invariants:
//
//   - A check is a pure function of the facts. It reads no file and no clock.
//   - A fact that has a condition is not judged again: the check shows the condition, or applies its rule from package api.
//   - Each source of facts has a timeout and fails independently. An unreadable source is a finding; no check passes because
//     facts are missing.
//   - Collection changes nothing, except for timed writes to a temporary file on etcd's disk.
//   - A repair is announced before it runs, and is a command that an operator could type.
package doctor
