// Package secrets manages the certificates, CAs and passwords with which nodes authenticate each other. It renews them before
// they expire, rotates them on request, and confirms each applied step to the cluster.
//
// Invariants:
//
//   - No secret is dropped while a member may need it: a replaced CA or password stays valid until every member has confirmed its
//     successor.
//   - A CA that was removed from trust is never trusted again, regardless of the state in etcd.
package secrets

import (
	"sync"

	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Programs  *programs.Manager // nil on a witness
	SelfFence *selffence.Monitor
	// EtcdTrustMismatch returns why the local etcd does not trust the current CAs, or "".
	EtcdTrustMismatch func() string
}

// Manager manages this node's certificates, CAs and passwords.
type Manager struct {
	n             *node.Node
	deps          Deps
	renewMu       sync.Mutex        // one renewal of certificates at a time
	pendingReload map[pki.Role]bool // under renewMu: renewed, but not yet loaded by its process
	rotation      rotationProgress  // owned by the reconciler; waitReason is under mu

	postgresTrust []byte // the reconciler's cache of PostgreSQL's ssl_ca_file
	server        serverCertState
	clientCerts   *ops.StoredState[clientCerts]

	mu sync.Mutex
}

// New returns the Manager of a node.
func New(n *node.Node, deps Deps) *Manager {
	return &Manager{n: n, deps: deps, clientCerts: ops.NewStoredState[clientCerts](n, keyClientCerts, "the client certificates")}
}
