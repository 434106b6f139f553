package node

import (
	"net/netip"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

func TestMemberCacheRoundTrip(t *testing.T) {
	p := config.Paths{Lib: t.TempDir()}
	n := New(p, config.File{}, config.State{}, discardLog(), Deps{})
	n.LoadMemberCache()
	if len(n.World().Members)+len(n.Problems()) > 0 {
		t.Errorf("without a cache: %+v, %v", n.World(), n.Problems())
	}
	w := World{Members: testMembers(),
		Settings: cluster.Settings{Profile: "fast", ClientNets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}}}
	if err := n.SaveMemberCache(w); err != nil {
		t.Fatal(err)
	}
	first, err := os.Stat(p.Roster())
	if err != nil {
		t.Fatal(err)
	}
	if err := n.SaveMemberCache(w); err != nil {
		t.Fatal(err)
	}
	if second, err := os.Stat(p.Roster()); err != nil || !os.SameFile(first, second) {
		t.Errorf("the same roster was written again (%v)", err)
	}
	n.LoadMemberCache()
	if diff := cmp.Diff(w.Members, n.World().Members, cmpAddrs); diff != "" {
		t.Errorf("members (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(w.Settings, n.World().Settings, cmpAddrs); diff != "" {
		t.Errorf("settings (-want +got):\n%s", diff)
	}
	if err := os.WriteFile(p.Roster(), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if n.LoadMemberCache(); n.Problems()["roster"] == "" {
		t.Error("a damaged cache is no problem")
	}
	if err := n.SaveMemberCache(w); err != nil || len(n.Problems()) > 0 {
		t.Errorf("after it was written anew: %v, %v", err, n.Problems())
	}
}
