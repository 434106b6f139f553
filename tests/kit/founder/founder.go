// Package founder provides tests with a cluster's bootstrap node: the files that init writes, without running processes.
package founder

import (
	"log/slog"
	"net/netip"
	"path/filepath"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/install"
)

// Settings are the test cluster's settings.
var Settings = cluster.Settings{Profile: "fast", ClientNets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}

// New creates node n1 of cluster "main" in a temporary directory, with its certificates and the encryption key for the cluster's secrets.
func New(t testing.TB, deps node.Deps) *node.Node {
	t.Helper()
	dir := t.TempDir()
	p := config.Paths{Etc: filepath.Join(dir, "etc"), Lib: filepath.Join(dir, "lib"),
		Run: filepath.Join(dir, "run"), Log: filepath.Join(dir, "log")}
	cfg := config.Default()
	cfg.Role, cfg.Name, cfg.Cluster = cluster.RoleData, "n1", "main"
	cfg.Address = netip.MustParseAddr("10.0.0.1")
	cfg.Postgres.DataDir = install.DefaultDataDir(p, 15)
	if _, err := install.PrepareInit(t.Context(), p, cfg, Settings, nil, nil); err != nil {
		t.Fatal(err)
	}
	return Load(t, p, deps)
}

// Load loads a data node from existing files.
func Load(t testing.TB, p config.Paths, deps node.Deps) *node.Node {
	t.Helper()
	state, cfg, err := config.LoadNode(p)
	if err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	n := node.New(p, cfg, state, log, deps)
	owners, err := install.LookupOwners(cfg.Role)
	if err != nil {
		t.Fatal(err)
	}
	n.PKI = install.PKIDir(p, owners)
	key, err := cluster.LoadSealingKey(p.SealingKey())
	if err != nil {
		t.Fatal(err)
	}
	n.EncryptionKey = &key
	certs, err := pki.NewReloader(n.PKI, cfg.Role.Own(), log)
	if err != nil {
		t.Fatal(err)
	}
	n.SetCerts(certs)
	return n
}
