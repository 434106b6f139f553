package drill

import (
	"net/netip"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func TestChooseDrillRoute(t *testing.T) {
	n1 := cluster.Member{Name: "n1", Addr: netip.MustParseAddr("10.0.0.1"), Ports: cluster.Ports{ReadWrite: 6432}}
	n2 := cluster.Member{Name: "n2", Addr: netip.MustParseAddr("10.0.0.2"), Ports: cluster.DefaultPorts()}
	held := api.Floating{Address: netip.MustParseAddr("10.0.0.100"), Holder: "n2"}
	otherSite := api.Floating{Address: netip.MustParseAddr("10.1.0.100")}
	for _, c := range []struct {
		floating []api.Floating
		want     string
	}{
		{nil, "the list of hosts 10.0.0.2:5432,10.0.0.1:6432"},
		{[]api.Floating{otherSite}, "the list of hosts 10.0.0.2:5432,10.0.0.1:6432"},
		{[]api.Floating{otherSite, held}, "the floating address 10.0.0.100:5432"},
	} {
		var a api.DrillApplication
		a.Route, a.Addresses = chooseRoute(n2, []cluster.Member{n1, n2}, c.floating)
		if got := a.DescribeRoute(); got != c.want {
			t.Errorf("%v: got %q, want %q", c.floating, got, c.want)
		}
	}
}
