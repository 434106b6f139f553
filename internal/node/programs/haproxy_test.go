//go:build integration || full

package programs

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/supervisor"
)

func TestClientLimitsFollowMaxConnections(t *testing.T) {
	const id = "0b7f2a52-6a0e-4b5e-9d0c-0d5b1c1f7a11"
	ps := newScriptedManager(t, "")
	ca, err := pki.NewCA(id, "shop", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := ps.n.PKI.WriteCA(ca.CertPEM()); err != nil {
		t.Fatal(err)
	}
	for _, role := range []pki.Role{pki.RoleHAProxy, pki.RolePooler} {
		key, csr, err := pki.NewKeyAndCSR("n1")
		if err != nil {
			t.Fatal(err)
		}
		cert, err := ca.Sign(csr, pki.LeafSpec{Identity: pki.Identity{ClusterID: id, Node: "n1", Role: role}, CommonName: "n1"}, time.Now())
		if err == nil {
			err = ps.n.PKI.WriteBundle(role, pki.Bundle{KeyPEM: key, CertPEM: cert, CAPEM: ca.CertPEM()})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.MkdirAll(ps.n.Paths.HAProxyDir(), 0o755), os.MkdirAll(ps.n.Paths.HAProxyRun(), 0o755)); err != nil {
		t.Fatal(err)
	}
	if ps.HAProxy, err = supervisor.New(ps.haproxySpec(), slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	ps.deps.Holds.BlockStarts() // nothing starts

	w := ps.n.World()
	w.Secrets.StatsPage = "x"
	for _, c := range []struct{ connections, proxy, files, pooler string }{
		{"100", "2000", "13000", "2000"}, {"3000", "3000", "19000", "3000"}, {"9000", "9000", "55000", "8000"},
	} {
		w.Settings = cluster.Settings{Pooler: "session", Postgres: map[string]string{"max_connections": c.connections}}
		if err := ps.ReconcileHAProxy(t.Context(), w); err != nil {
			t.Fatal(err)
		}
		if _, err := ps.writePoolerFiles(t.Context(), w, ps.deps.Owners.HAProxy); err != nil {
			t.Fatal(err)
		}
		for path, lines := range map[string][]string{
			ps.n.Paths.HAProxyCfg(): {"fd-hard-limit " + c.files, "maxconn " + c.proxy},
			ps.poolerINI():          {"max_client_conn = " + c.pooler, "default_pool_size = " + c.pooler},
		} {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			for _, line := range lines {
				if !strings.Contains(string(text), line+"\n") {
					t.Errorf("with max_connections=%s there is no %q in %s", c.connections, line, path)
				}
			}
		}
	}
}
