//go:build integration || full

package secrets

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/tests/kit/founder"
)

// TestApplyCA takes a node's files through a CA rotation, then replays an older state, as an attacker with write access to etcd could.
func TestApplyCA(t *testing.T) {
	m := newTestManager(t)
	w := singleNodeWorld(m)
	state, err := m.localCAState(0)
	if err != nil {
		t.Fatal(err)
	}
	old := state.Certs[0]
	apply := func(s cluster.CAState) error {
		w.CA = &s
		return m.ApplyCA(w)
	}
	step := func(action caAction, roles int) cluster.CAState {
		t.Helper()
		next, err := m.nextCAState(*state, action)
		if err != nil {
			t.Fatal(err)
		}
		if err := apply(next); err != nil {
			t.Fatal(err)
		}
		if trust, err := m.n.PKI.TrustPEM(); err != nil || string(trust) != string(next.TrustPEM()) {
			t.Errorf("phase %s: ca.crt holds %s (%v)", next.Phase, trust, err)
		}
		if _, err := m.CA(); err != nil {
			t.Errorf("phase %s: this node cannot sign: %v", next.Phase, err)
		}
		if due, err := m.dueCertificates(w, time.Now()); err != nil || len(due) != roles {
			t.Errorf("phase %s: certificates to renew are %v (%v), want %d", next.Phase, due, err, roles)
		}
		due, err := m.dueCertificates(w, time.Now())
		if err == nil {
			err = m.reissue(t.Context(), w, due)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range m.n.Config.Role.Roles() {
			if err := m.n.PKI.Verify(m.n.State.ClusterID, m.n.Config.Name, r); err != nil {
				t.Errorf("phase %s: %v", next.Phase, err)
			}
		}
		state = &next
		return next
	}
	trusted := step(caStart, 0)
	step(caSign, 5)
	step(caRollBack, 5)
	step(caSign, 5)
	last := step(caDrop, 0)
	if err := apply(trusted); err == nil || !strings.Contains(err.Error(), "step 1") {
		t.Errorf("an older state is followed: %v", err)
	}
	if trust, err := m.n.PKI.TrustPEM(); err != nil || string(trust) != string(last.TrustPEM()) ||
		strings.Contains(string(trust), string(old)) {
		t.Errorf("an older state has brought the former CA back: %v", err)
	}
	// The node's files still have the state that etcd lost.
	local, err := m.localCAState(last.Step)
	if err != nil || local.Step != last.Step || string(local.TrustPEM()) != string(last.TrustPEM()) {
		t.Errorf("the node's own state is %+v, %v", local, err)
	}
}

// A witness cannot issue its own certificates, so it must keep trusting their CA, or it could never start again.
func TestApplyCAOnWitness(t *testing.T) {
	m := newTestManager(t)
	w := singleNodeWorld(m)
	local, err := m.localCAState(0)
	if err != nil {
		t.Fatal(err)
	}
	started, err := m.nextCAState(*local, caStart)
	if err != nil {
		t.Fatal(err)
	}
	m.n.EncryptionKey = nil
	signing, err := m.nextCAState(started, caSign)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []cluster.CAState{started, signing} {
		w.CA = &s
		if err := m.ApplyCA(w); err != nil {
			t.Fatalf("phase %s: %v", s.Phase, err)
		}
	}
	dropped, err := m.nextCAState(signing, caDrop)
	if err != nil {
		t.Fatal(err)
	}
	w.CA = &dropped
	if err := m.ApplyCA(w); err == nil || !strings.Contains(err.Error(), "pgha member replace "+m.n.Config.Name) {
		t.Errorf("it trusts its own certificates no more, and says %v", err)
	}
	if trust, err := m.n.PKI.TrustPEM(); err != nil || string(trust) != string(signing.TrustPEM()) {
		t.Errorf("ca.crt holds %s (%v)", trust, err)
	}
	if step, err := m.appliedCAStep(); err != nil || step != signing.Step {
		t.Errorf("it has followed step %d (%v), want %d", step, err, signing.Step)
	}
	if reason, err := m.applyPending(t.Context(), w); err != nil || !strings.Contains(reason, "has not applied the CA certificates") {
		t.Errorf("it confirms what it has not taken: %q, %v", reason, err)
	}
	for _, r := range m.n.Config.Role.Roles() {
		if err := m.n.PKI.Verify(m.n.State.ClusterID, m.n.Config.Name, r); err != nil {
			t.Errorf("it would not start again: %v", err)
		}
	}
}

// newTestManager returns the Manager of a data node that has its files but is not running and has no etcd.
func newTestManager(t *testing.T) *Manager {
	t.Helper()
	return New(founder.New(t, node.Deps{}), Deps{EtcdTrustMismatch: func() string { return "" }})
}

// singleNodeWorld returns a World with only this node, at the address in its certificates.
func singleNodeWorld(m *Manager) node.World {
	self := cluster.Member{Name: m.n.Config.Name, Role: m.n.Config.Role, Addr: m.n.Config.Address, Ports: m.n.Config.Ports}
	return node.World{Members: []cluster.Member{self}, Settings: founder.Settings}
}

func TestDueCertificates(t *testing.T) {
	n := newTestManager(t)
	w := singleNodeWorld(n)
	now := time.Now()
	roles := func(w node.World, now time.Time) (out []pki.Role) {
		t.Helper()
		due, err := n.dueCertificates(w, now)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range cluster.RoleData.Roles() {
			if reason, ok := due[r]; ok && reason != "" {
				out = append(out, r)
			}
		}
		return out
	}
	if got := roles(w, now); got != nil {
		t.Errorf("fresh certificates are due: %v", got)
	}
	if got := roles(node.World{Members: nil}, now.Add(pki.LeafLifetime)); got != nil {
		t.Errorf("a node that is not on the roster renews %v", got)
	}
	if diff := cmp.Diff(cluster.RoleData.Roles(), roles(w, now.Add(pki.LeafLifetime*2/3+time.Hour))); diff != "" {
		t.Errorf("due after two thirds of their life (-want +got):\n%s", diff)
	}
	// The clock was behind when they were issued. They are due only once it is corrected.
	w.Members[0].JoinedAt = now.Add(time.Hour)
	if got := roles(w, now); got != nil {
		t.Errorf("due while the clock is behind: %v", got)
	}
	if diff := cmp.Diff(cluster.RoleData.Roles(), roles(w, now.Add(time.Hour))); diff != "" {
		t.Errorf("due if made with a clock that was behind (-want +got):\n%s", diff)
	}
	w.Members[0].TokenID = "of another"
	if got := roles(w, now.Add(time.Hour)); got != nil {
		t.Errorf("a host that was replaced renews %v", got)
	}
	w.Members[0].JoinedAt, w.Members[0].TokenID = time.Time{}, ""
	// PostgreSQL's certificate must name a new member, because clients connect through any member.
	w.Members = append(w.Members,
		cluster.Member{Name: "n2", Role: cluster.RoleData, Addr: netip.MustParseAddr("10.0.0.2"), Ports: cluster.DefaultPorts()})
	got := roles(w, now)
	if len(got) == 0 || len(got) == len(cluster.RoleData.Roles()) {
		t.Errorf("with a new member %v are due", got)
	}
}

func TestRenew(t *testing.T) {
	m := newTestManager(t)
	m.n.SetWorld(singleNodeWorld(m))
	before := map[pki.Role][]byte{}
	for _, r := range cluster.RoleData.Roles() {
		b, err := m.n.PKI.Bundle(r)
		if err != nil {
			t.Fatal(err)
		}
		before[r] = b.Encode()
	}
	if err := m.renewAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	for r, old := range before {
		b, err := m.n.PKI.Bundle(r)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Equal(b.Encode(), old) {
			t.Errorf("%s was not renewed", r)
		}
	}
	for r := range before {
		if err := m.n.PKI.Verify(m.n.State.ClusterID, m.n.State.Node, r); err != nil {
			t.Errorf("the new certificate %s: %v", r, err)
		}
	}
}

// A node without the CA's key asks the data nodes, and says which did not sign.
func TestRenewRemotely(t *testing.T) {
	m := newTestManager(t)
	m.n.EncryptionKey = nil
	w := singleNodeWorld(m)
	w.Members = append(w.Members, cluster.Member{Name: "w", Role: cluster.RoleWitness, Addr: netip.MustParseAddr("127.0.0.1")})
	w.Members[0].Addr, w.Members[0].Ports.API = netip.MustParseAddr("127.0.0.1"), 1 // a closed port
	err := m.reissue(t.Context(), w, map[pki.Role]string{pki.RoleNode: "asked for"})
	if err == nil || !strings.Contains(err.Error(), "no data node signs") ||
		!strings.Contains(err.Error(), "n1: ") || strings.Contains(err.Error(), "w: ") {
		t.Errorf("error %v", err)
	}
	if _, err := m.CA(); err == nil {
		t.Error("a witness opened the CA's key")
	}
}
