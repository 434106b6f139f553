// Package daemon runs a node: the one place where etcd, Patroni, HAProxy, the
// firewall and the certificates meet. It holds the node's roles, the order in
// which its parts start, the loops that bring the host to the desired state,
// and the API through which operators and peers speak to it. What that API says and
// takes is in the package api, what can be set in config, and what makes a host a node in
// install.
//
// What every part needs of the whole is in a [node.Node], and a [Daemon] is one with all
// that runs on its host. Each other subject has a package of its own below node. It gets what
// it needs of this node as its Host, and knows nothing of the daemon. What is left here is the
// order of the parts, what this node reports, and its etcd member: how it starts, whom it lets
// in, and what its leader has to do for all.
//
// Invariants:
//
//   - A node that has a cluster identity never makes a new one: a missing or
//     foreign CA, certificate or etcd member stops it with both values shown.
//   - Children (Patroni, HAProxy) outlive the daemon. It adopts them before
//     anything that can wait, and stops them only when it was asked to stop.
//   - What the daemon does to the host is derived from the roster, the settings
//     and Patroni's keys, again and again; no step relies on an earlier event.
//   - What an operator asks for is an [api.Op]: it holds the cluster's lock from
//     its first look to its end, tells its steps, can be repeated, and ends with
//     the command line that asked for it. What several nodes have to do stands in
//     etcd, and each follows it in its rounds, also one that was down.
//   - PostgreSQL's leadership is handed over in one place, [switchover.Execute].
//   - Decisions are pure functions (decide…); effects stand elsewhere.
package daemon
