package secrets

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbouncer"
)

const (
	maxClientCertDays = 3650
	maxRoleName       = 63 // PostgreSQL truncates longer names
)

// checkClientCert refuses bad input, and any name that pgha uses as a role or common name. PostgreSQL maps a certificate to a
// role by its common name alone, regardless of the signing CA.
func checkClientCert(req api.ClientCertRequest, members []cluster.Member) error {
	reserved := []string{
		cluster.AdminCN, cluster.PatroniCN, cluster.PoolerCN, cluster.HAProxyCN,
		patroni.Superuser, patroni.ReplicationUser, patroni.RewindUser, patroni.MonitorUser, patroni.ProbeUser, pgbouncer.AuthUser,
	}
	for _, m := range members {
		reserved = append(reserved, m.Name)
	}
	switch {
	case req.Days < 1 || req.Days > maxClientCertDays:
		return cluster.Errorf(cluster.CodeConflict, "--days %d is out of range: use 1 to %d", req.Days, maxClientCertDays)
	case req.User == "" || len(req.User) > maxRoleName || strings.ContainsFunc(req.User, unicode.IsControl):
		return cluster.Errorf(cluster.CodeConflict, "user %.80q: use 1 to %d bytes without control characters", req.User, maxRoleName)
	case slices.ContainsFunc(reserved, func(name string) bool { return strings.EqualFold(name, req.User) }):
		return cluster.Errorf(cluster.CodeConflict, "the name %q belongs to a node or to pgha, and the certificates could be confused: "+
			"use another user (pgha user create NAME)", req.User)
	}
	return nil
}

// checkClientRole refuses all but ordinary login roles.
func (m *Manager) checkClientRole(ctx context.Context, user string) error {
	conn, err := m.n.ConnectPrimary(ctx, "postgres")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	var privileged bool
	err = conn.QueryRow(ctx, "SELECT rolsuper OR rolreplication FROM pg_roles WHERE rolname = $1 AND rolcanlogin", user).Scan(&privileged)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return cluster.Errorf(cluster.CodeConflict, "there is no user %q that can log in: see pgha user list, or run pgha user create", user)
	case err != nil:
		return fmt.Errorf("look up user %q: %w", user, err)
	case privileged:
		return cluster.Errorf(cluster.CodeConflict, "user %q has SUPERUSER or REPLICATION, and a single certificate cannot be revoked: "+
			"use a password for this user, or an ordinary user (pgha user create NAME)", user)
	}
	return nil
}

func (m *Manager) planClientCert(ctx context.Context, _ *node.Node, req api.ClientCertRequest) (api.Plan, error) {
	if err := checkClientCert(req, m.n.World().Members); err != nil {
		return api.Plan{}, err
	}
	if err := m.n.RequireClock(ctx); err != nil {
		return api.Plan{}, err
	}
	step := fmt.Sprintf("Sign a certificate for user %q, valid for up to %d days.", req.User, req.Days)
	return api.Plan{Title: "Issue a client certificate", Steps: []string{step}}, m.checkClientRole(ctx, req.User)
}

func (m *Manager) issueClientCert(ctx context.Context, _ *node.Node, o *ops.Run, req api.ClientCertRequest) (api.ClientCert, error) {
	if _, err := m.planClientCert(ctx, m.n, req); err != nil {
		return api.ClientCert{}, err
	}
	key, err := x509.ParsePKCS1PublicKey(req.PublicKey)
	if err != nil || key.N.BitLen() < pki.ClientKeyBits {
		return api.ClientCert{}, cluster.Errorf(cluster.CodeConflict, "the public key must be RSA with at least %d bits", pki.ClientKeyBits)
	}
	ca, err := m.CA()
	if err != nil {
		return api.ClientCert{}, err
	}
	signer, err := ca.ClientCA()
	if err != nil {
		return api.ClientCert{}, err
	}
	cert, expiry, err := signer.Sign(req.User, key, time.Now(), time.Duration(req.Days)*24*time.Hour)
	if err != nil {
		return api.ClientCert{}, err
	}
	m.n.Event(api.EventSecrets, "", o.Actor(), "user %q got a client certificate that expires on %s",
		req.User, expiry.Format(time.DateOnly))
	if err := m.recordClientCert(ctx, req.User, validity{Issued: time.Now().UTC(), NotAfter: expiry}); err != nil {
		o.Report("warning: pgha cannot remind you of this certificate's expiry: %v", err)
	}
	w := m.n.World()
	if w.Settings.Pooler != "" {
		o.Report("the pooler is on and accepts no client certificates: connect to direct_port, see pgha help pooler")
	}
	if m.ServerCertReports() != nil {
		o.Report("a server certificate is installed: use the sslrootcert and hosts from pgha db url DATABASE instead of root.crt")
	}
	if w.CA != nil && w.CA.Phase == cluster.CATrust {
		o.Report("the CA is being replaced, and this certificate ends with the old CA: issue another after pgha rotate ca --sign")
	}
	return api.ClientCert{Certificate: string(cert), NotAfter: expiry}, nil
}
