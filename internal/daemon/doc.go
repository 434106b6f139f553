// Package daemon runs a node: it ties together etcd, Patroni, HAProxy, the firewall and the certificates. It defines the node's
// roles, the start order of its components, the loops that reconcile the host with the desired state, and the API for operators
// and peers. The API's types are in package api, the settings in config, and host setup in install.
//
// A [node.Node] holds the state that all components share, and a [Daemon] adds everything that runs on the host. Each subject has its
// own package, which receives its dependencies as a Deps struct, declares itself as an [ops.Feature], and does not import daemon. This
// package creates the components, lists their features, and runs the reconcile passes.
//
// Invariants:
//
//   - A node that has a cluster identity never creates a new one. A missing or foreign CA, certificate or etcd member stops it
//     with an error that shows both values.
//   - Child processes (Patroni, HAProxy) outlive the daemon. It adopts them before any step that can block, and stops them only
//     when it is asked to stop.
//   - Reconciliation is level-triggered: each pass derives the host's state from the member list, the settings and Patroni's
//     keys. No step relies on an earlier event.
//   - An operator's request is an [api.Op]. It holds the cluster lock from its first check to its end, reports its steps, is
//     idempotent, and is canceled when the requesting command exits. Work for several nodes is stored in etcd, and each node
//     applies it in its reconcile passes, even if it was down at the time.
//   - All switchovers go through [switchover.Execute] or [switchover.ExecuteUrgent].
//   - Decisions are pure functions (decide…), separate from their side effects.
package daemon
