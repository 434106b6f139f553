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
	"pgha/tests/founder"
)

// TestFollowCA walks a node's files through a replacement of the CA, and back to
// an older state, as whoever holds etcd's keys could write it again.
func TestFollowCA(t *testing.T) {
	n := opened(t)
	w := asFounder(n)
	state, err := n.ownCAState(0)
	if err != nil {
		t.Fatal(err)
	}
	old := state.Certs[0]
	follow := func(s cluster.CAState) error {
		w.CA = &s
		return n.FollowCA(w)
	}
	step := func(plan caPlan, roles int) cluster.CAState {
		t.Helper()
		next, err := n.nextCAState(*state, plan)
		if err != nil {
			t.Fatal(err)
		}
		if err := follow(next); err != nil {
			t.Fatal(err)
		}
		if trust, err := n.PKI.Trust(); err != nil || string(trust) != string(next.Trust()) {
			t.Errorf("phase %s: ca.crt holds %s (%v)", next.Phase, trust, err)
		}
		if _, err := n.CA(); err != nil {
			t.Errorf("phase %s: this node cannot sign: %v", next.Phase, err)
		}
		if due, err := n.dueCertificates(w, time.Now()); err != nil || len(due) != roles {
			t.Errorf("phase %s: certificates to renew are %v (%v), want %d", next.Phase, due, err, roles)
		}
		due, err := n.dueCertificates(w, time.Now())
		if err == nil {
			err = n.reissue(t.Context(), w, due)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range n.Config.Role.Roles() {
			if err := n.PKI.Verify(n.State.ClusterID, n.Config.Name, r); err != nil {
				t.Errorf("phase %s: %v", next.Phase, err)
			}
		}
		state = &next
		return next
	}
	trusted := step(caStart, 0)
	step(caSign, 5)
	step(caBack, 5)
	step(caSign, 5)
	last := step(caDrop, 0)
	if err := follow(trusted); err == nil || !strings.Contains(err.Error(), "step 1") {
		t.Errorf("an older state is followed: %v", err)
	}
	if trust, err := n.PKI.Trust(); err != nil || string(trust) != string(last.Trust()) || strings.Contains(string(trust), string(old)) {
		t.Errorf("an older state has brought the former CA back: %v", err)
	}
	// What etcd has lost, the node's own files still say.
	own, err := n.ownCAState(last.Step)
	if err != nil || own.Step != last.Step || string(own.Trust()) != string(last.Trust()) {
		t.Errorf("the node's own state is %+v, %v", own, err)
	}
}

// TestFollowCAOnAWitness: who cannot give itself certificates must not take the
// CA that has signed its own out of trust, or it would never start again.
func TestFollowCAOnAWitness(t *testing.T) {
	n := opened(t)
	w := asFounder(n)
	own, err := n.ownCAState(0)
	if err != nil {
		t.Fatal(err)
	}
	started, err := n.nextCAState(*own, caStart)
	if err != nil {
		t.Fatal(err)
	}
	n.EncryptionKey = nil
	signs, err := n.nextCAState(started, caSign)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []cluster.CAState{started, signs} {
		w.CA = &s
		if err := n.FollowCA(w); err != nil {
			t.Fatalf("phase %s: %v", s.Phase, err)
		}
	}
	dropped, err := n.nextCAState(signs, caDrop)
	if err != nil {
		t.Fatal(err)
	}
	w.CA = &dropped
	if err := n.FollowCA(w); err == nil || !strings.Contains(err.Error(), "pgha member replace "+n.Config.Name) {
		t.Errorf("it trusts its own certificates no more, and says %v", err)
	}
	if trust, err := n.PKI.Trust(); err != nil || string(trust) != string(signs.Trust()) {
		t.Errorf("ca.crt holds %s (%v)", trust, err)
	}
	if step, err := n.caStep(); err != nil || step != signs.Step {
		t.Errorf("it has followed step %d (%v), want %d", step, err, signs.Step)
	}
	if why, err := n.unconfirmed(t.Context(), w); err != nil || !strings.Contains(why, "has not taken the CA certificates") {
		t.Errorf("it confirms what it has not taken: %q, %v", why, err)
	}
	for _, r := range n.Config.Role.Roles() {
		if err := n.PKI.Verify(n.State.ClusterID, n.Config.Name, r); err != nil {
			t.Errorf("it would not start again: %v", err)
		}
	}
}

// opened are the secrets of a data node that is not running: it has its files and no etcd.
func opened(t *testing.T) *Secrets {
	t.Helper()
	return New(founder.New(t, node.Host{}), Host{EtcdTrustDiffers: func() string { return "" }})
}

// asFounder is the roster with the address that the certificates were made for.
func asFounder(n *Secrets) node.World {
	self := cluster.Member{Name: n.Config.Name, Role: n.Config.Role, Addr: n.Config.Address, Ports: n.Config.Ports}
	return node.World{Members: []cluster.Member{self}, Settings: founder.Settings}
}

func TestDueCertificates(t *testing.T) {
	n := opened(t)
	w := asFounder(n)
	now := time.Now()
	roles := func(w node.World, now time.Time) (out []pki.Role) {
		t.Helper()
		due, err := n.dueCertificates(w, now)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range cluster.RoleData.Roles() {
			if why, ok := due[r]; ok && why != "" {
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
	// A clock that was behind when they were made is right now, or is not yet.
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
	// A new member belongs into PostgreSQL's certificate: clients reach it by any.
	w.Members = append(w.Members, cluster.Member{Name: "n2", Role: cluster.RoleData, Addr: netip.MustParseAddr("10.0.0.2"), Ports: cluster.DefaultPorts()})
	got := roles(w, now)
	if len(got) == 0 || len(got) == len(cluster.RoleData.Roles()) {
		t.Errorf("with a new member %v are due", got)
	}
}

func TestRenew(t *testing.T) {
	n := opened(t)
	n.SetWorld(asFounder(n))
	before := map[pki.Role][]byte{}
	for _, r := range cluster.RoleData.Roles() {
		b, err := n.PKI.Bundle(r)
		if err != nil {
			t.Fatal(err)
		}
		before[r] = b.Encode()
	}
	if err := n.renewNow(t.Context()); err != nil {
		t.Fatal(err)
	}
	for r, old := range before {
		b, err := n.PKI.Bundle(r)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Equal(b.Encode(), old) {
			t.Errorf("%s was not renewed", r)
		}
	}
	for r := range before {
		if err := n.PKI.Verify(n.State.ClusterID, n.State.Node, r); err != nil {
			t.Errorf("the new certificate %s: %v", r, err)
		}
	}
}

// A node without the CA's key asks the data nodes, and says which did not sign.
func TestRenewRemotely(t *testing.T) {
	n := opened(t)
	n.EncryptionKey = nil
	w := asFounder(n)
	w.Members = append(w.Members, cluster.Member{Name: "w", Role: cluster.RoleWitness, Addr: netip.MustParseAddr("127.0.0.1")})
	w.Members[0].Addr, w.Members[0].Ports.API = netip.MustParseAddr("127.0.0.1"), 1 // nobody listens there
	err := n.reissue(t.Context(), w, map[pki.Role]string{pki.RoleNode: "asked for"})
	if err == nil || !strings.Contains(err.Error(), "no data node signs") || !strings.Contains(err.Error(), "n1: ") || strings.Contains(err.Error(), "w: ") {
		t.Errorf("error %v", err)
	}
	if _, err := n.CA(); err == nil {
		t.Error("a witness opened the CA's key")
	}
}
