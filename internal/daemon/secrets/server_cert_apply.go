package secrets

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
)

// serverCertState tracks the server certificate on a data node.
type serverCertState struct {
	stored  atomic.Pointer[cluster.ServerCert] // nil until read from etcd
	applied atomic.Int64                       // the revision that the local programs use
	loaded  bool                               // PostgreSQL has loaded the current file; owned by the reconciler
}

// WriteServerCert updates the two files whose presence selects the server certificate in the configuration of Patroni and PgBouncer.
// Shortly before the certificate expires, the node returns to pgha's certificate, even without a quorum, so that replication continues.
// It does so only if all the credible times call for it.
func (m *Manager) WriteServerCert(w node.World, credible ...time.Time) error {
	path := m.n.PKI.BundlePath(pki.RoleServer)
	old, _ := os.ReadFile(path) // an unreadable file is written again
	bundle := old
	if stored := m.server.stored.Load(); stored != nil {
		bundle = slices.Concat(stored.Key, stored.Chain)
		trust, err := m.serverTrust(w, stored.Chain, stored.Other)
		if err == nil {
			err = writeOrRemove(m.n.PKI.ServerTrustPath(), trust, 0o644, pki.Owner{UID: fsx.KeepOwner, GID: fsx.KeepOwner})
		}
		if err != nil {
			return err
		}
	}
	if chain, err := pki.ParseChain(bundle); err != nil || !slices.ContainsFunc(credible, chain.Usable) {
		bundle = nil
	}
	m.server.loaded = m.server.loaded && bytes.Equal(bundle, old)
	return writeOrRemove(path, bundle, 0o600, m.n.PKI.Owners[pki.RolePostgres])
}

func writeOrRemove(path string, text []byte, mode fs.FileMode, owner pki.Owner) error {
	if len(text) > 0 {
		return fsx.WriteIfChanged(path, text, mode, owner.UID, owner.GID)
	}
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// serverTrust returns the CA file that accepts the data nodes and these chains, or nil if all chains are empty.
func (m *Manager) serverTrust(w node.World, texts ...[]byte) ([]byte, error) {
	var chains []pki.Chain
	for _, text := range texts {
		if chain, _ := pki.ParseChain(text); len(chain) > 1 { // checked before it was stored
			chains = append(chains, chain)
		}
	}
	if len(chains) == 0 {
		return nil, nil
	}
	trust, err := m.n.PKI.TrustPEM()
	if err != nil {
		return nil, err
	}
	cas, _ := pki.ParseChain(trust) // checked by TrustPEM
	data := slices.DeleteFunc(slices.Clone(w.Members), func(member cluster.Member) bool { return member.Role != cluster.RoleData })
	return pki.ServerTrust(cas, node.MemberNames(data), chains...)
}

// LoadServerCert makes PostgreSQL load the output of WriteServerCert, and then confirms the revision.
func (m *Manager) LoadServerCert(ctx context.Context, w node.World) error {
	stored := m.server.stored.Load()
	if stored == nil || stored.Revision == 0 {
		return nil
	}
	if !m.server.loaded {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		// A stopped PostgreSQL must not block a renewal. Later passes check it again.
		if conn, err := m.n.ConnectLocalPostgres(ctx); err == nil {
			defer func() { _ = conn.Close(ctx) }()
			const reload = "SELECT CASE current_setting('ssl_cert_file') WHEN $1 THEN pg_reload_conf() ELSE false END"
			if err := conn.QueryRow(ctx, reload, m.deps.Programs.PatroniConfig(w).PostgresBundle).Scan(&m.server.loaded); err != nil {
				return fmt.Errorf("reload PostgreSQL: %w", err)
			}
			if !m.server.loaded { // Patroni skips new parameters while PostgreSQL is starting
				return m.deps.Programs.ReloadCert(ctx, pki.RolePatroni)
			}
		}
	}
	m.server.applied.Store(stored.Revision)
	return nil
}

// ServerCertReports describes the server certificate, if one is installed.
func (m *Manager) ServerCertReports() []api.CertReport {
	stored := m.server.stored.Load()
	if stored == nil {
		return nil
	}
	chain, _ := pki.ParseChain(stored.Chain) // checked before it was stored
	if len(chain) == 0 {
		return nil
	}
	return []api.CertReport{{Role: pki.RoleServer, NotAfter: chain.NotAfter(), Serial: chain[0].SerialNumber.Text(16),
		Issuer: chain[0].Issuer.CommonName, Names: chain[0].DNSNames, Hosts: stored.Hosts}}
}
