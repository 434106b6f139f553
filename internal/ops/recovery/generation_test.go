//go:build integration || full

package recovery

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/base/snapfile"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/founder"
	"pgha/tests/kit/freeport"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/wait"
)

// testNode is a bootstrap node that runs only etcd.
type testNode struct {
	*Recovery
	srv *embedded.Server
}

func newTestNode(t *testing.T) *testNode {
	t.Helper()
	return wrapNode(t, founder.New(t, node.Deps{}))
}

func wrapNode(t *testing.T, n *node.Node) *testNode {
	t.Helper()
	a := &testNode{}
	n.Config.Address, n.Config.Ports.EtcdPeer = netip.MustParseAddr("127.0.0.1"), freeport.Next(t)
	a.Recovery = New(n, Deps{
		SelfFence: loadSelfFence(t, n), Etcd: func() *embedded.Server { return a.srv }, EtcdConfig: a.config,
		WALPosition: func() uint64 { return 0 },
	})
	return a
}

func loadSelfFence(t *testing.T, n *node.Node) *selffence.Monitor {
	t.Helper()
	s := selffence.New(n, selffence.Deps{FenceGate: func(string) {}})
	if err := s.Load(); err != nil {
		t.Fatal(err)
	}
	return s
}

func (a *testNode) config() embedded.Config {
	bundle, self := a.n.PKI.BundlePath(pki.RoleNode), a.self()
	return embedded.Config{
		Name: self.Name, DataDir: a.n.Paths.Etcd(), PeerURL: self.PeerURL(), CertFile: bundle, KeyFile: bundle, CAFile: a.n.PKI.CAPath(),
		Token: a.n.State.ClusterID, InitialCluster: map[string]string{}, Bootstrap: true, WALSegmentBytes: 1 << 20, Log: discardLog(),
	}
}

func (a *testNode) self() cluster.Member { return install.SelfMember(a.n.Config, a.n.State) }

func (a *testNode) startEtcd(t *testing.T) *clientv3.Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	srv, err := embedded.Start(ctx, a.config())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(srv.Stop)
	if err := srv.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	a.srv = srv
	a.n.SetEtcd(srv.Client(), cluster.NewStore(srv.Client(), a.n.State.ClusterID).WithKey(a.n.EncryptionKey))
	return srv.Client()
}

func (a *testNode) stopEtcd() {
	a.srv.Stop()
	a.srv = nil
	a.n.SetEtcd(nil, nil)
}

// bootstrap starts etcd and writes the cluster's initial keys.
func (a *testNode) bootstrap(t *testing.T) *clientv3.Client {
	t.Helper()
	wait.NoLeaks(t)
	c := a.startEtcd(t)
	secrets, err := os.ReadFile(a.n.Paths.Secrets())
	if err != nil {
		t.Fatal(err)
	}
	caKey, err := os.ReadFile(a.n.Paths.SealedCAKey())
	if err != nil {
		t.Fatal(err)
	}
	if err := a.store(t).Create(t.Context(), a.n.State.Identity(), a.self(), *a.n.State.Settings, secrets, caKey); err != nil {
		t.Fatal(err)
	}
	return c
}

func (a *testNode) store(t *testing.T) *cluster.Store {
	t.Helper()
	s, err := a.n.Store()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func discardLog() *slog.Logger { return slog.New(slog.DiscardHandler) }

// createFakeDatabase writes PG_VERSION and a minimal pg_control.
func (a *testNode) createFakeDatabase(t *testing.T, major string, systemID uint64) {
	t.Helper()
	dir := t.TempDir()
	a.n.Config.Postgres.DataDir = dir
	control := binary.NativeEndian.AppendUint64(nil, systemID)
	for _, n := range []uint32{1300, 202209061, 1} {
		control = binary.NativeEndian.AppendUint32(control, n)
	}
	control = append(control, make([]byte, 8192-len(control))...)
	err := errors.Join(os.Mkdir(filepath.Join(dir, "global"), 0o700),
		os.WriteFile(filepath.Join(dir, "PG_VERSION"), []byte(major+"\n"), 0o600),
		os.WriteFile(filepath.Join(dir, "global", "pg_control"), control, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	writeRequiredParts(t, dir)
}

// A new generation keeps the cluster's state, drops stale keys, and does not grant the gate to any node by default.
func TestReplaceEtcd(t *testing.T) {
	rec := newTestNode(t)
	c := rec.bootstrap(t)
	store := rec.store(t)
	lost := rec.self()
	lost.Name, lost.Addr = "n2", netip.MustParseAddr("127.0.0.9")
	if err := store.PutMember(t.Context(), lost); err != nil {
		t.Fatal(err)
	}
	// The member list in etcd may be ahead of this node's copy.
	unread := lost
	unread.Name, unread.Addr = "n3", netip.MustParseAddr("127.0.0.8")
	if err := store.PutMember(t.Context(), unread); err != nil {
		t.Fatal(err)
	}
	p := patroni.Prefix(rec.n.Config.Cluster)
	preserved := map[string]string{p + "config": `{"ttl":60}`, p + "initialize": "7000000000000000001"}
	preserved[p+"history"] = `[[1,100,"promotion"]]`
	stale := []string{p + "leader", p + "members/n1", p + "members/n2", p + "failover", p + "sync", p + "status", p + "optime/leader",
		store.Prefix() + "tokens/00", ops.LockKey(rec.n)}
	put := func(key, value string) {
		t.Helper()
		if _, err := c.Put(t.Context(), key, value); err != nil {
			t.Fatal(err)
		}
	}
	for _, key := range stale {
		put(key, "{}")
	}
	for key, value := range preserved {
		put(key, value)
	}
	record := gate.Record{Owner: "n2", Epoch: 7, Seq: 100, PromiseMS: 2500, State: gate.Open, LastOpened: "n2"}
	put(rec.n.GateKey(), record.Encode())
	file, err := rec.saveSnapshot(t.Context(), reasonManual)
	if err != nil {
		t.Fatal(err)
	}
	// Since then the gate has moved on, and a password was changed.
	record.Epoch, record.Owner, record.LastOpened = 9, "n1", "n2"
	put(rec.n.GateKey(), record.Encode())
	put(store.Prefix()+"secrets", "new")
	keys, _, err := rec.currentKeys(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_, snapshot, err := openSnapshot(rec.n.Paths.Lib, file)
	if err != nil {
		t.Fatal(err)
	}
	rec.stopEtcd()
	rec.n.SetWorld(node.World{Members: []cluster.Member{rec.self(), lost}})
	if rec.hasAddressChanged() {
		t.Error("the node has moved, it says")
	}
	rec.n.Config.Address = netip.MustParseAddr("127.0.0.2") // all hosts have new addresses
	if !rec.hasAddressChanged() {
		t.Error("the node has not moved, it says")
	}
	g := selffence.Generation{Number: 2, ID: "x", At: time.Now().UTC().Truncate(time.Second), By: "n1", Former: []cluster.Member{lost}}
	o := ops.NewRun("snapshot-restore", "root@n1", discardLog(), func(api.OperationLine) {})
	oldDir := rec.n.Paths.Etcd() + "-old"
	// Leftovers of an interrupted attempt must not interfere.
	if err := os.MkdirAll(filepath.Join(rec.n.Paths.Etcd()+".new", "member"), 0o700); err != nil {
		t.Fatal(err)
	}
	b := sourceState{keys: keys, snapshot: snapshot, members: []cluster.Member{rec.self(), lost},
		memberIDs: map[string]uint64{lost.PeerURL(): 42}}
	if err := rec.replaceEtcd(t.Context(), o, file, g, b, oldDir); err != nil {
		t.Fatal(err)
	}
	if m := rec.n.World().Members; len(m) != 1 || m[0].Name != rec.n.Config.Name {
		t.Errorf("the node goes on with the node list %v", m)
	}
	if rec.deps.SelfFence.Generation().Number != 2 {
		t.Errorf("the node is of generation %d", rec.deps.SelfFence.Generation().Number)
	}

	c = rec.startEtcd(t)
	store = rec.store(t)
	get := func(key string) string {
		t.Helper()
		r, err := c.Get(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
		if len(r.Kvs) == 0 {
			return ""
		}
		return string(r.Kvs[0].Value)
	}
	for _, key := range stale {
		if v := get(key); v != "" {
			safety.WrongRestoredData.Errorf(t, "%s came back from the past: %s", key, v)
		}
	}
	// The configuration gains the rule that keeps the new generation off the lost members' timelines.
	preserved[p+"config"] = `{"pgha_timelines":{"system":"7000000000000000001","next":102,"keep_below":0},"ttl":60}`
	// That rule replaces the history, which would forbid the promotion of a node on timeline 1.
	preserved[p+"history"] = ""
	for key, want := range preserved {
		if v := get(key); v != want {
			safety.WrongRestoredData.Errorf(t, "%s is %q", key, v)
		}
	}
	if v := get(store.Prefix() + "secrets"); v != "new" {
		safety.WrongRestoredData.Errorf(t, "the snapshot has brought older secrets back: %q", v)
	}
	got, err := gate.ParseRecord([]byte(get(rec.n.GateKey())))
	if err != nil {
		t.Fatal(err)
	}
	if want := (gate.Record{Owner: "n1", Epoch: 10, Seq: 101, PromiseMS: 2500, State: gate.Promoting, LastOpened: "n2"}); got != want {
		t.Errorf("the gate's record is %+v, want %+v", got, want)
	}
	var stored selffence.Generation
	if err := json.Unmarshal([]byte(get(store.Prefix()+selffence.KeyGeneration)), &stored); err != nil {
		t.Fatal(err)
	}
	if stored.Number != 2 || !node.HasMember(stored.Former, "n2") || !node.HasMember(stored.Former, "n3") || len(stored.Former) != 2 {
		t.Errorf("the generation in etcd is %+v", stored)
	}
	members, _, err := store.Members(t.Context())
	if err != nil || len(members) != 1 || members[0].Name != rec.n.Config.Name || members[0].Addr != rec.n.Config.Address {
		t.Errorf("the roster is %v (%v)", members, err)
	}
	former, err := store.FormerMembers(t.Context())
	byName := map[string]cluster.FormerMember{}
	for _, f := range former {
		byName[f.Name] = f
	}
	if err != nil || len(former) != 2 || byName["n2"].MemberID != 42 || !strings.Contains(byName["n3"].Why, "generation 2") {
		t.Errorf("former members are %+v (%v)", former, err)
	}
	if _, err := os.Stat(oldDir); err != nil {
		t.Errorf("the old etcd was not kept: %v", err)
	}
	if !strings.HasPrefix(o.AbortState(), "generation 2 may have begun") {
		t.Errorf("an error after the exchange would say that %s", o.AbortState())
	}
	for _, leftover := range []string{rec.n.Paths.Etcd() + ".new", filepath.Join(rec.n.Paths.Lib, "recover.db")} {
		if _, err := os.Stat(leftover); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s was left: %v", leftover, err)
		}
	}
	if _, err := c.Put(t.Context(), "k", "v"); err != nil {
		t.Error(err)
	}

	// A node that may not run etcd recovers directly from its data directory.
	rec.stopEtcd()
	// An attempt was interrupted between the swap and the move of the old etcd. Only the keyspace lists the members that the last
	// generation lost.
	if err := os.CopyFS(rec.n.Paths.Etcd()+".new", os.DirFS(oldDir)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(rec.n.Paths.Generation(), []byte(`{"own":{"number":2,"id":"x"},"barred":{"kind":"older"}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	rec.deps.SelfFence = loadSelfFence(t, rec.n)
	g = selffence.Generation{Number: 3, ID: "y", At: g.At, By: rec.n.Config.Name}
	if err := rec.replaceEtcd(t.Context(), o, "", g, sourceState{members: members}, oldDir+"-2"); err != nil {
		t.Fatal(err)
	}
	reloaded := loadSelfFence(t, rec.n)
	if f := reloaded.Generation().Former; len(f) != 2 || !node.HasMember(f, "n2") || !node.HasMember(f, "n3") {
		t.Errorf("after a restart, without a majority, it knows the former members %v", f)
	}
	if _, err := os.Stat(filepath.Join(oldDir+"-2-before", "member", "snap", "db")); err != nil {
		t.Errorf("the etcd that a cut off attempt had replaced was not kept: %v", err)
	}
	if reloaded.Fenced() != nil || reloaded.Generation().Number != 3 {
		t.Errorf("after a restart it is of generation %d, barred %+v", reloaded.Generation().Number, reloaded.Fenced())
	}
	c = rec.startEtcd(t)
	if v := get("k"); v != "v" {
		safety.WrongRestoredData.Errorf(t, "k is %q", v)
	}
	// The records of the members lost earlier are unchanged.
	if reloaded, err := rec.store(t).FormerMembers(t.Context()); err != nil || len(reloaded) != 2 ||
		!strings.Contains(reloaded[0].Why, "generation 2") {
		t.Errorf("former members are %+v (%v)", reloaded, err)
	}
}

// A snapshot of another cluster must change nothing.
func TestReplaceEtcdRefusesOtherCluster(t *testing.T) {
	r := newTestNode(t)
	c := r.bootstrap(t)
	other := cluster.Root + "11111111-1111-4111-8111-111111111111/identity"
	if _, err := c.Delete(t.Context(), cluster.Root, clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Put(t.Context(), other, "{}"); err != nil {
		t.Fatal(err)
	}
	file, err := r.saveSnapshot(t.Context(), reasonManual)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := openSnapshot(r.n.Paths.Lib, file); !errors.Is(err, snapfile.ErrCorrupt) {
		t.Errorf("a snapshot that holds another cluster than it says: %v", err)
	}
	r.stopEtcd()
	o := ops.NewRun("snapshot-restore", "root@n1", discardLog(), func(api.OperationLine) {})
	if err := r.replaceEtcd(t.Context(), o, file, selffence.Generation{Number: 2}, sourceState{}, r.n.Paths.Etcd()+"-old"); err == nil {
		t.Error("another cluster's keyspace was put in place")
	}
	if _, err := os.Stat(r.n.Paths.Etcd() + "-old"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the etcd directory was moved: %v", err)
	}
}
