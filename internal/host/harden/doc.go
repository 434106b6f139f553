// Package harden hardens a Debian or Ubuntu host for a security audit, and can revert its changes.
//
// A Rule is one requirement; its items describe the desired state. Check and Plan are read-only. Apply enforces the rules in
// order, and Revert restores the original state. Both run as root from the command line, on a node or any other host. The daemon
// cannot write outside its own directories and only calls Drift.
//
// Invariants:
//   - A resource's exact original state is on disk before the resource is changed, and stays there until it has been restored.
//   - A path's desired state is computed from its original and the rules that own it, never from an earlier result. Apply is
//     therefore idempotent, and rules that share a file can be reverted separately.
//   - A path that matches neither its original nor the state pgha left was changed externally. It is reported and left alone
//     unless the operator forces the change. A forced apply adopts the changed state in place of the original; a revert discards
//     it only if also forced.
//   - A change that fails validation or does not satisfy its rule is rolled back at once.
//   - A rule that could lock the operator out first checks for another way to log in.
//
// Short rule definitions make up more than half of the package. They stay together because they can share resources and are
// planned, applied and reverted as a unit.
package harden
