// Package inplace implements pgha restore and pgha restore undo, which replace the data of the whole cluster.
//
// The coordinator runs on the node that has received the command. It evaluates the request (preflight.go), stores the operation
// (operation.go) and takes it through its phases (phases.go). It sends tasks (tasks.go) to the replacer on each data node, which stops
// PostgreSQL, builds the restored data (rebuild.go) and puts it in place (swap.go). Meanwhile the holder keeps PostgreSQL stopped.
// The former data is the data directory that a restore has moved aside. It is kept for an undo (former_data.go).
//
// Invariants:
//
//   - A restore is stored in etcd before any server stops. Each phase is idempotent, so an interrupted restore can be resumed with the
//     same command or rolled back.
//   - No PostgreSQL serves while the data is replaced. Replicas stop before the primary and start after it, which prevents split-brain.
//   - A restore needs no data directory. If no node has usable data, it needs no other data node either: see package rescue.
//   - Without --discard, a restore moves the former data aside and never deletes it. It deletes only in directories reserved for
//     copies from the repository.
//   - Each timeline is archived from its start and each fork is recorded, so a later restore follows the timeline that was active
//     at its target.
package inplace
