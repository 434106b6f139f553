package daemon

import (
	"net/netip"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// testMembers returns two data nodes and a witness.
func testMembers() []cluster.Member {
	member := func(name, addr string, role cluster.NodeRole) cluster.Member {
		return cluster.Member{Name: name, Role: role, Addr: netip.MustParseAddr(addr),
			Ports: cluster.DefaultPorts(), State: cluster.StateMember}
	}
	return []cluster.Member{
		member("n1", "10.0.0.1", cluster.RoleData), member("n2", "10.0.0.2", cluster.RoleData),
		member("w", "10.0.0.3", cluster.RoleWitness),
	}
}

func TestHealthText(t *testing.T) {
	for _, h := range []api.Health{api.Healthy, api.Degraded, api.NoLeader, api.Unknown} {
		text, err := h.MarshalText()
		if err != nil {
			t.Fatal(err)
		}
		got := api.Health(-1)
		if err := got.UnmarshalText(text); err != nil || got != h {
			t.Errorf("%v read back as %v, %v", h, got, err)
		}
	}
	var h api.Health
	if err := h.UnmarshalText([]byte("fine")); err == nil {
		t.Error("an unknown condition was read")
	}
}

// One failed read is normal when etcd's leader changes; three in a row are a problem.
func TestOnlyRepeatedReadFailuresAreReported(t *testing.T) {
	n := newBareDaemon(config.File{})
	fail := cluster.ErrUnavailable
	for i, want := range []int{0, 0, 1, 1} {
		if n.recordObserveResult(fail); len(n.Problems()) != want {
			t.Errorf("after %d failed rounds there are %d problems, want %d", i+1, len(n.Problems()), want)
		}
	}
	if n.recordObserveResult(nil); len(n.Problems()) != 0 {
		t.Errorf("problems after a good round: %v", n.Problems())
	}
	if n.recordObserveResult(fail); len(n.Problems()) != 0 {
		t.Errorf("a good round does not count: %v", n.Problems())
	}
}
