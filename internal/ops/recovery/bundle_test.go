//go:build integration || full

package recovery

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/founder"
)

// TestBootstrapFromBundle restores a cluster on a host that has only its recovery bundle.
func TestBootstrapFromBundle(t *testing.T) {
	lost := newTestNode(t)
	c := lost.bootstrap(t)
	if _, err := c.Put(t.Context(), lost.store(t).Prefix()+"backup", "sealed"); err != nil {
		t.Fatal(err)
	}
	// The cluster had a major upgrade after the restored backup.
	p := patroni.Prefix(lost.n.Config.Cluster)
	for key, value := range map[string]string{p + patroni.KeyInitialize: "7000000000000000002",
		p + patroni.KeyHistory: "[]", lost.store(t).Prefix() + ops.KeyMajor: "kept"} {
		if _, err := c.Put(t.Context(), key, value); err != nil {
			t.Fatal(err)
		}
	}
	data, err := lost.ExportBundle(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	lost.stopEtcd()
	contents, err := OpenBundle(t.Context(), data, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if contents.Identity.ID != lost.n.State.ClusterID || len(contents.Members) != 1 || contents.Members[0].Role != cluster.RoleData ||
		contents.Settings.Profile != founder.Settings.Profile || contents.Info.Cluster != "main" {
		t.Errorf("left is %+v", contents)
	}

	contents.Settings.Firewall.Managers = []netip.Prefix{netip.MustParsePrefix("192.0.2.7/32")} // as added by init
	dir := t.TempDir()
	paths := config.Paths{Etc: filepath.Join(dir, "etc"), Lib: filepath.Join(dir, "lib"),
		Run: filepath.Join(dir, "run"), Log: filepath.Join(dir, "log")}
	cfg := lost.n.Config
	cfg.Name, cfg.Address = "m1", netip.MustParseAddr("10.0.0.7")
	state, err := install.BeginRestore(paths, cfg, contents.RecoveryBundle, []string{"db.example.com"})
	if err != nil {
		t.Fatal(err)
	}
	// A restore that is interrupted here must be repeated.
	if resumed, err := install.CheckFresh(paths, true); err != nil || resumed == nil || !resumed.Restored {
		t.Errorf("an interrupted restore is taken for %+v, %v", resumed, err)
	}
	if err := install.FinishRestore(paths, state); err != nil {
		t.Fatal(err)
	}
	// The repository's access key has changed.
	if err := errors.Join(os.MkdirAll(paths.Backup(), 0o750), os.WriteFile(paths.BackupSettings(), []byte("renewed"), 0o600)); err != nil {
		t.Fatal(err)
	}
	rec := wrapNode(t, founder.Load(t, paths, node.Deps{}))
	rec.createFakeDatabase(t, "15", 7000000000000000001)
	rec.deps.ResolveUpgradeState = func(upgrade []byte, id string, chosen bool) ([]byte, error) {
		return fmt.Appendf(nil, "%s %s %t", upgrade, id, chosen), nil
	}
	for range 2 { // the first start may be interrupted afterwards
		if err := rec.BootstrapFromBundle(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	c = rec.startEtcd(t)
	defer rec.stopEtcd()
	members, _, err := rec.store(t).Members(t.Context())
	if err != nil || len(members) != 1 || members[0].Name != "m1" || members[0].Unproven || len(members[0].SANs) != 2 {
		t.Errorf("the roster is %+v, %v", members, err)
	}
	if s, _, err := rec.store(t).Settings(t.Context()); err != nil ||
		!slices.Equal(s.Firewall.Managers, contents.Settings.Firewall.Managers) {
		t.Errorf("the firewall's settings are %+v, %v", s.Firewall, err)
	}
	if r, err := c.Get(t.Context(), rec.store(t).Prefix()+"backup"); err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != "renewed" {
		t.Errorf("the backups' settings are %+v, %v", r, err)
	}
	for key, want := range map[string]string{
		p + patroni.KeyInitialize: "7000000000000000001", p + patroni.KeyHistory: "",
		rec.store(t).Prefix() + ops.KeyMajor: "kept 7000000000000000001 true",
	} {
		r, err := c.Get(t.Context(), key)
		if err != nil || len(r.Kvs) != min(len(want), 1) || want != "" && string(r.Kvs[0].Value) != want {
			t.Errorf("%s is %+v, %v, want %q", key, r.Kvs, err, want)
		}
	}
	// A node that returns must learn that it was replaced.
	if g := rec.deps.SelfFence.Generation(); g.Number != 2 || !node.HasMember(g.Former, "n1") {
		t.Errorf("the generation is %+v", g)
	}
	old, err := lost.n.PKI.TrustPEM()
	if err != nil {
		t.Fatal(err)
	}
	if trust, err := rec.n.PKI.TrustPEM(); err != nil || string(trust) != string(old) {
		t.Errorf("it has another CA (%v)", err)
	}
}

// TestBundleDuringCARotation saves the state after etcd has the new CA, but before the node's trust file has it.
func TestBundleDuringCARotation(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	r := newTestNode(t)
	r.bootstrap(t)
	defer r.stopEtcd()
	ca, err := pki.NewCA(r.n.State.ClusterID, r.n.State.ClusterName, time.Now())
	check(err)
	key, err := ca.KeyPEM()
	check(err)
	sealed, err := cluster.EncryptCAKey(*r.n.EncryptionKey, r.n.State.ClusterID, key)
	check(err)
	next := cluster.CAState{Step: 3, Phase: cluster.CADone, Certs: [][]byte{ca.CertPEM()}, Keys: [][]byte{sealed}}
	check(r.store(t).PutCAState(t.Context(), *r.n.EncryptionKey, next, 0))
	data, err := r.ExportBundle(t.Context())
	check(err)
	contents, err := OpenBundle(t.Context(), data, t.TempDir())
	check(err)
	if !slices.Equal(contents.Trust, next.TrustPEM()) || !slices.Equal(contents.EncryptedCAKey, sealed) {
		t.Error("the restored CA certificate does not match the restored key")
	}
}
