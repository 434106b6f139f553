package selffence

import (
	"encoding/json"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// siteHost returns a data node in generation 1.
func siteHost(t *testing.T, name string) testHost {
	t.Helper()
	h := newHost(t, name, t.TempDir())
	h.n.EncryptionKey = &cluster.SealingKey{1}
	h.n.SetWorld(node.World{Members: []cluster.Member{{Name: "n1"}, {Name: "n2"}, {Name: "r1", Site: "west"}}})
	if err := h.SetGeneration(Generation{Number: 1}); err != nil {
		t.Fatal(err)
	}
	return h
}

func (h testHost) begin(site string, kept ...string) Generation {
	h.t.Helper()
	g, err := h.NewGeneration(h.Newest().Number+1, site, kept)
	if err == nil {
		err = h.SetGeneration(g)
	}
	if err != nil {
		h.t.Fatal(err)
	}
	return g
}

func TestFollowOrFence(t *testing.T) {
	for name, c := range map[string]struct {
		before  func(n1, r1 testHost)
		kept    string
		follows bool
	}{
		"kept":                   {func(_, _ testHost) {}, "n1", true},
		"missed a generation":    {func(_, r1 testHost) { r1.begin("west", "n1") }, "n1", true},
		"not kept":               {func(_, _ testHost) {}, "n2", false},
		"removed since":          {func(_, r1 testHost) { r1.n.SetWorld(node.World{}) }, "n1", false},
		"announced by a witness": {func(_, r1 testHost) { r1.n.EncryptionKey = nil }, "n1", false},
		"independent history":    {func(n1, r1 testHost) { n1.begin("", "r1"); r1.begin("west", "n1") }, "n1", false},
	} {
		t.Run(name, func(t *testing.T) {
			n1, r1 := siteHost(t, "n1"), siteHost(t, "r1")
			c.before(n1, r1)
			r1.begin("west", c.kept)
			exchange(r1, n1)
			if n1 = n1.restart(); (n1.Following() != nil) != c.follows || (n1.Fenced() == nil) != c.follows {
				t.Errorf("following %v, fenced %v", n1.Following(), n1.Fenced())
			}
		})
	}
}

func TestFollowerInformsItsSite(t *testing.T) {
	n1, n2, r1 := siteHost(t, "n1"), siteHost(t, "n2"), siteHost(t, "r1")
	closed := false
	n1.deps.SupersedeGate = func(superseded bool) { closed = superseded }
	g := r1.begin("west", "n1", "n2")
	exchange(r1, n2)
	if got := node.MemberNames(n2.uninformedMembers()); len(got) != 1 || got[0] != "n1" {
		t.Errorf("n2 would inform %v, want n1", got)
	}
	if exchange(n2, n1); !closed {
		t.Fatal("the gate of n1 is still open")
	}
	if err := n1.JoinGeneration(g, "https://r1"); err != nil {
		t.Fatal(err)
	}
	if n1 = n1.restart(); closed || n1.Following() != nil || n1.JoinPeer() != "https://r1" || n1.Generation().Site != "west" {
		t.Errorf("after the join: gate closed %t, state %+v", closed, n1.file())
	}
}

func TestUnsignedSiteInEtcdIsIgnored(t *testing.T) {
	n1 := siteHost(t, "n1")
	forged, _ := json.Marshal(Generation{Number: 2, ID: "x", Site: "west"})
	if err := n1.Reconcile(node.World{ViewFresh: true, Generation: forged}); err == nil || n1.Generation().Site != "" {
		t.Errorf("got error %v and generation %+v", err, n1.Generation())
	}
}
