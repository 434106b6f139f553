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
	"context"
	"sync"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
)

// Host holds the dependencies that the daemon provides.
type Host struct {
	// Programs returns the managed processes, or nil on a witness.
	Programs *programs.Manager
	// EtcdTrustMismatch returns why the local etcd does not trust the current CAs, or "".
	EtcdTrustMismatch func() string
	// FormerMembers reads, with a quorum, the nodes that a recovery left behind.
	FormerMembers func(context.Context) ([]cluster.Member, error)
}

// Manager manages this node's certificates, CAs and passwords.
type Manager struct {
	*node.Node
	host          Host
	renewMu       sync.Mutex        // one renewal of certificates at a time
	pendingReload map[pki.Role]bool // under renewMu: renewed, but not yet loaded by its process
	rotation      rotationProgress  // owned by the reconciler; waitReason is under mu

	postgresTrust []byte // the reconciler's cache of PostgreSQL's ssl_ca_file
	server        serverCertState

	mu sync.Mutex
}

// New returns the Manager of a node.
func New(n *node.Node, host Host) *Manager { return &Manager{Node: n, host: host} }

// Feature declares the passwords, the certificates and their rotation.
func (m *Manager) Feature(runner *ops.Runner, isPrimary func() bool) ops.Feature {
	const needs = ops.Lock | ops.DataNode
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpRotatePasswords, needs|ops.Snapshot, m.planPasswords, m.rotatePasswords),
			ops.Implement(api.OpRotateCA, needs|ops.Snapshot, m.planCA, m.rotateCA),
			ops.Implement(api.OpRenewCerts, needs, m.planCerts, m.renewMemberCerts),
			ops.Implement(api.OpIssueClientCert, ops.DataNode, m.planClientCert, m.issueClientCert),
			ops.Implement(api.OpServerCert, needs, m.planServerCert, m.changeServerCert),
		},
		Endpoints: []node.Endpoint{
			node.DataMembers.Allow("POST "+pathCertificates, m.renewHandler),
			node.Operator.Allow("POST "+pathCertificates, m.renewHandler),
			node.Operator.Allow("GET "+pathCertificates, m.certsHandler),
		},
		Tasks: m.registerTasks,
		DataLoops: ops.Loops{
			"replace the CA in its last days": func(ctx context.Context) error { return m.RunAutoRotation(ctx, runner, isPrimary) },
		},
		Load: func(ctx context.Context, store *cluster.Reader, w *node.World) error {
			if err := m.readSecrets(ctx, store, w); err != nil {
				return err
			}
			return m.ReadRotationState(ctx, store, w)
		},
		Report: m.report,
	}
}

func (m *Manager) report(_ context.Context, r *api.Report) {
	r.Unconfirmed, r.Trusted = m.WaitReason(), m.TrustedCAs()
	for _, role := range m.Config.Role.Roles() {
		if b, err := m.PKI.Bundle(role); err == nil {
			r.Certs = append(r.Certs, api.NewCertReport(role, b))
		}
	}
	r.Certs = append(r.Certs, m.ServerCertReports()...)
	earliest := m.Clocks().Credible(m.Config.Name)[0]
	r.Conditions = append(r.Conditions, api.ExpiringCertificates(r.Name, r.Certs, r.Trusted, earliest)...)
}
