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
	"pgha/tests/founder"
)

// TestHeritage begins a cluster anew on a host that has nothing of it but what was kept
// beside its backups.
func TestHeritage(t *testing.T) {
	lost := newAlone(t)
	c := lost.found(t)
	if _, err := c.Put(t.Context(), lost.store(t).Prefix()+"backup", "sealed"); err != nil {
		t.Fatal(err)
	}
	// It went on to another major version after what comes back.
	p := patroni.Prefix(lost.Config.Cluster)
	for key, value := range map[string]string{p + patroni.KeyInitialize: "7000000000000000002", p + patroni.KeyHistory: "[]", lost.store(t).Prefix() + ops.KeyMajor: "kept"} {
		if _, err := c.Put(t.Context(), key, value); err != nil {
			t.Fatal(err)
		}
	}
	data, err := lost.Heritage(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	lost.stop()
	left, err := OpenHeritage(t.Context(), data, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if left.Identity.ID != lost.State.ClusterID || len(left.Members) != 1 || left.Members[0].Role != cluster.RoleData || left.Settings.Profile != founder.Settings.Profile || left.Info.Cluster != "main" {
		t.Errorf("left is %+v", left)
	}

	left.Settings.Firewall.Managers = []netip.Prefix{netip.MustParsePrefix("192.0.2.7/32")} // as init has added them
	dir := t.TempDir()
	paths := config.Paths{Etc: filepath.Join(dir, "etc"), Lib: filepath.Join(dir, "lib"), Run: filepath.Join(dir, "run"), Log: filepath.Join(dir, "log")}
	cfg := lost.Config
	cfg.Name, cfg.Address = "m1", netip.MustParseAddr("10.0.0.7")
	state, err := install.BeginRestore(paths, cfg, left.RecoveryBundle, []string{"db.example.com"})
	if err != nil {
		t.Fatal(err)
	}
	// Whoever stops here has to repeat it.
	if again, err := install.CheckFresh(paths, true); err != nil || again == nil || !again.Restored {
		t.Errorf("an interrupted restore is taken for %+v, %v", again, err)
	}
	if err := install.FinishRestore(paths, state); err != nil {
		t.Fatal(err)
	}
	// The store takes another key by now.
	if err := errors.Join(os.MkdirAll(paths.Backup(), 0o750), os.WriteFile(paths.BackupSettings(), []byte("renewed"), 0o600)); err != nil {
		t.Fatal(err)
	}
	n := aloneAs(t, founder.Load(t, paths, node.Host{}))
	n.hasDatabase(t, "15", 7000000000000000001)
	n.host.Database = func(course []byte, id string, chosen bool) ([]byte, error) {
		return fmt.Appendf(nil, "%s %s %t", course, id, chosen), nil
	}
	for range 2 { // a start may be cut off behind it
		if err := n.FoundAnew(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	c = n.start(t)
	defer n.stop()
	members, _, err := n.store(t).Members(t.Context())
	if err != nil || len(members) != 1 || members[0].Name != "m1" || members[0].Unproven || len(members[0].SANs) != 2 {
		t.Errorf("the roster is %+v, %v", members, err)
	}
	if s, _, err := n.store(t).Settings(t.Context()); err != nil || !slices.Equal(s.Firewall.Managers, left.Settings.Firewall.Managers) {
		t.Errorf("the firewall's settings are %+v, %v", s.Firewall, err)
	}
	if r, err := c.Get(t.Context(), n.store(t).Prefix()+"backup"); err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != "renewed" {
		t.Errorf("the backups' settings are %+v, %v", r, err)
	}
	for key, want := range map[string]string{
		p + patroni.KeyInitialize: "7000000000000000001", p + patroni.KeyHistory: "", n.store(t).Prefix() + ops.KeyMajor: "kept 7000000000000000001 true",
	} {
		r, err := c.Get(t.Context(), key)
		if err != nil || len(r.Kvs) != min(len(want), 1) || want != "" && string(r.Kvs[0].Value) != want {
			t.Errorf("%s is %+v, %v, want %q", key, r.Kvs, err, want)
		}
	}
	// A node that was not lost after all hears that it was replaced.
	if g := n.host.Standing.Generation(); g.Number != 2 || !node.HasMember(g.Former, "n1") {
		t.Errorf("the generation is %+v", g)
	}
	old, err := lost.PKI.TrustPEM()
	if err != nil {
		t.Fatal(err)
	}
	if trust, err := n.PKI.TrustPEM(); err != nil || string(trust) != string(old) {
		t.Errorf("it has another CA (%v)", err)
	}
}

// TestHeritageDuringCARotation saves the state after etcd has the new CA, but before the node's trust file has it.
func TestHeritageDuringCARotation(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	n := newAlone(t)
	n.found(t)
	defer n.stop()
	ca, err := pki.NewCA(n.State.ClusterID, n.State.ClusterName, time.Now())
	check(err)
	key, err := ca.KeyPEM()
	check(err)
	sealed, err := cluster.EncryptCAKey(*n.EncryptionKey, n.State.ClusterID, key)
	check(err)
	next := cluster.CAState{Step: 3, Phase: cluster.CADone, Certs: [][]byte{ca.CertPEM()}, Keys: [][]byte{sealed}}
	check(n.store(t).PutCAState(t.Context(), *n.EncryptionKey, next, 0))
	data, err := n.Heritage(t.Context())
	check(err)
	left, err := OpenHeritage(t.Context(), data, t.TempDir())
	check(err)
	if !slices.Equal(left.Trust, next.TrustPEM()) || !slices.Equal(left.EncryptedCAKey, sealed) {
		t.Error("the restored CA certificate does not match the restored key")
	}
}
