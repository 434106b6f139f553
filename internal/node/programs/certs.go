package programs

import (
	"context"
	"fmt"
	"os"
	"syscall"

	"pgha/internal/model/pki"
	"pgha/supervisor"
)

// LoadCert has the part that uses a role's certificate read it again. etcd and
// the API read theirs at each handshake.
func (ps *Programs) LoadCert(ctx context.Context, role pki.Role) error {
	if ps == nil {
		return nil
	}
	switch role {
	case pki.RolePostgres:
		return ps.ReloadPostgres(ctx)
	case pki.RolePatroni:
		return SignalRunning(ps.Patroni, syscall.SIGHUP)
	case pki.RoleHAProxy:
		if ps.HAProxy.Status().State != supervisor.Running {
			return nil // it reads the file when it starts
		}
		pem, err := os.ReadFile(ps.n.PKI.BundlePath(role))
		if err != nil {
			return fmt.Errorf("read certificate: %w", err)
		}
		return ps.Runtime.SetCert(ctx, ps.n.PKI.BundlePath(role), pem)
	}
	return nil
}

// SignalRunning sends sig to a child; one that does not run has nothing to
// reload.
func SignalRunning(p *supervisor.Process, sig syscall.Signal) error {
	if p.Status().State != supervisor.Running {
		return nil
	}
	return p.Signal(sig)
}
