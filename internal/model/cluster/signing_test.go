package cluster

import (
	"encoding/json"
	"errors"
	"net/netip"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/model/pki"
)

// overwrite modifies an etcd value directly, as root on a witness could.
func overwrite(t *testing.T, key string, change func(map[string]any)) {
	t.Helper()
	resp := must[*clientv3.GetResponse](t)(etcd.Get(testContext(t), key))
	if len(resp.Kvs) != 1 {
		t.Fatalf("%s is not there", key)
	}
	var v map[string]any
	if err := json.Unmarshal(resp.Kvs[0].Value, &v); err != nil {
		t.Fatal(err)
	}
	change(v)
	if _, err := etcd.Put(testContext(t), key, string(must[[]byte](t)(json.Marshal(v)))); err != nil {
		t.Fatal(err)
	}
}

// Only a data node can grant the data role.
func TestForgedMember(t *testing.T) {
	f := newFixture(t)
	ctx := testContext(t)
	w := Member{Name: "w", Role: RoleWitness, Addr: netip.MustParseAddr("10.0.0.3"), Ports: DefaultPorts(), State: StateMember}
	if err := f.store.PutMember(ctx, w); err != nil {
		t.Fatal(err)
	}
	member := func(name string) Member {
		t.Helper()
		ms, _, err := f.store.Members(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range ms {
			if m.Name == name {
				return m
			}
		}
		t.Fatalf("no member %s", name)
		return Member{}
	}
	proof := member("node1").Proof
	for name, forge := range map[string]func(map[string]any){
		"no proof":        func(v map[string]any) { v["role"] = RoleData },
		"another's proof": func(v map[string]any) { v["role"], v["proof"] = RoleData, proof },
		"any proof":       func(v map[string]any) { v["role"], v["proof"] = RoleData, []byte("x") },
	} {
		overwrite(t, f.store.memberKey("w"), forge)
		if m := member("w"); m.Role != RoleWitness || !m.Unproven {
			t.Errorf("%s: %s is taken for a %s node (unproven: %t)", name, m.Name, m.Role, m.Unproven)
		}
	}
	// An unrelated update does not sign the forged role.
	if err := f.store.UpdateMember(ctx, "w", func(m *Member) error { m.Version = "2"; return nil }); err != nil {
		t.Fatal(err)
	}
	if m := member("w"); m.Role != RoleWitness || !m.Unproven || m.Version != "2" {
		t.Errorf("after an update: %+v", m)
	}
	if err := f.store.UpdateMember(ctx, "w", func(m *Member) error { m.Confirm(RoleWitness); return nil }); err != nil {
		t.Fatal(err)
	}
	if m := member("w"); m.Role != RoleWitness || m.Unproven || m.Proof != nil {
		t.Errorf("after the truth was told: %+v", m)
	}
	// A data node whose HMAC was lost regains it through Confirm, not through an unrelated update.
	overwrite(t, f.store.memberKey("node1"), func(v map[string]any) { delete(v, "proof") })
	if err := f.store.UpdateMember(ctx, "node1", func(m *Member) error { m.Version = "2"; return nil }); err != nil {
		t.Fatal(err)
	}
	if m := member("node1"); !m.Unproven {
		t.Errorf("a data node without a proof: %+v", m)
	}
	if err := f.store.UpdateMember(ctx, "node1", func(m *Member) error { m.Confirm(RoleData); return nil }); err != nil {
		t.Fatal(err)
	}
	if m := member("node1"); m.Role != RoleData || m.Unproven {
		t.Errorf("a data node that has vouched for itself: %+v", m)
	}
	// The HMAC stays valid when the address or version changes.
	if err := f.store.UpdateMember(ctx, "node1", func(m *Member) error { m.Version = "3"; return nil }); err != nil {
		t.Fatal(err)
	}
	if m := member("node1"); m.Role != RoleData || m.Unproven {
		t.Errorf("a data node after an update: %+v", m)
	}
	// A witness cannot verify the HMAC, but preserves it.
	witness := NewStore(etcd, f.id.ID)
	if err := witness.UpdateMember(ctx, "node1", func(m *Member) error { m.Version = "4"; return nil }); err != nil {
		t.Fatal(err)
	}
	if m := member("node1"); m.Role != RoleData {
		t.Errorf("a data node after an update by a witness: %+v", m)
	}
	other := must[SealingKey](t)(NewSealingKey())
	ms, _, err := f.store.WithKey(&other).Members(ctx)
	if err != nil || ms[0].Name != "node1" || !ms[0].Unproven {
		t.Errorf("with another key: %+v, %v", ms, err)
	}
}

// A token is rejected if it was altered after a data node signed it.
func TestForgedToken(t *testing.T) {
	s := newTestServer(t)
	for name, forge := range map[string]func(map[string]any){
		"another role":      func(v map[string]any) { v["role"] = RoleData },
		"another name":      func(v map[string]any) { v["name"] = "node2" },
		"a member replaced": func(v map[string]any) { v["replaces"] = "node1" },
		"more uses":         func(v map[string]any) { v["uses"] = 3 },
		"a longer life":     func(v map[string]any) { v["expires"] = "2099-01-01T00:00:00Z" },
		"no proof":          func(v map[string]any) { delete(v, "proof") },
	} {
		tok := s.createToken(t, TokenSpec{Role: RoleWitness})
		overwrite(t, s.store.tokenKey(tok.ID), forge)
		before := dumpEtcd(t)
		_, err := join(t, tok, newJoinRequest(t, "node2", RoleWitness, 2))
		if !errors.Is(err, ErrTokenUnknown) || !strings.Contains(err.Error(), "was not created by a data node") {
			t.Errorf("%s: %v", name, err)
		}
		assertEtcdUnchanged(t, before)
	}
	if _, _, err := NewStore(etcd, s.id.ID).CreateToken(testContext(t), TokenSpec{Role: RoleData}, s.pin,
		[]string{s.addr}, "w", s.srv.now()); !errors.Is(err, ErrCannotSign) {
		t.Errorf("a token without the key: %v", err)
	}
}

func TestOwnRole(t *testing.T) {
	if RoleData.Own() != pki.RoleNode || RoleWitness.Own() != pki.RoleWitness || !pki.RoleWitness.IsNode() || pki.RolePatroni.IsNode() {
		t.Error("roles of the nodes' own certificates")
	}
}
