package programs

import (
	"context"
	"fmt"
	"os"

	"pgha/internal/model/pki"
	"pgha/supervisor"
)

// ReloadCert makes the process that uses role's certificate reload it. etcd and the API read their certificates at each handshake.
func (m *Manager) ReloadCert(ctx context.Context, role pki.Role) error {
	if m == nil {
		return nil
	}
	switch role {
	case pki.RolePostgres:
		return m.ReloadPostgres(ctx)
	case pki.RolePatroni:
		return m.RequestPatroniReload()
	case pki.RoleHAProxy:
		if m.HAProxy.Status().State != supervisor.Running {
			return nil // it reads the file when it starts
		}
		pem, err := os.ReadFile(m.n.PKI.BundlePath(role))
		if err != nil {
			return fmt.Errorf("read certificate: %w", err)
		}
		return m.Runtime.SetCert(ctx, m.n.PKI.BundlePath(role), pem)
	}
	return nil
}
