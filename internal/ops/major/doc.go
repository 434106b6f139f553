// Package major upgrades the cluster to a new PostgreSQL major version and rolls such an upgrade back. The primary is upgraded in
// place with pg_upgrade --link. A replica retains its old data for the rollback and clones the new primary.
//
// Invariants:
//
//   - A single etcd key holds the phase and is written before the phase's work begins. Each node reconciles to it independently,
//     and each phase is idempotent.
//   - Until the new version may start, an interruption loses no data: every node's old data is intact, and the cluster returns to
//     it automatically.
//   - From then on only the operator can reactivate old data: PostgreSQL does not run on it, and the cluster has a new system identifier.
//   - Two versions never serve at once: all nodes stop before any starts.
//   - Only --finish deletes the rollback data.
package major
