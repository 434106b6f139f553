package settings

import (
	"cmp"
	"net/netip"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestStrictIsRefusedWhereItCannotWork(t *testing.T) {
	member := func(addr, version string) cluster.Member {
		return cluster.Member{Name: addr, Role: cluster.RoleData, Addr: netip.MustParseAddr(addr), Version: version}
	}
	n1, n2, old := member("10.0.0.1", api.Version), member("10.0.0.2", api.Version), member("10.0.0.2", "v0.1.0")
	remote := n2
	remote.Site = "west"
	for _, c := range []struct {
		members []cluster.Member
		async   bool
		refusal string
	}{
		{[]cluster.Member{n1, n2}, false, ""},
		{[]cluster.Member{n1, n2}, true, "set one of them to off"},
		{[]cluster.Member{n1}, false, "pgha token create"},
		{[]cluster.Member{n1, remote}, false, "pgha token create"},
		{[]cluster.Member{n1, old}, false, "pgha upgrade"},
	} {
		next := cluster.Settings{Profile: "fast", Strict: true, Async: c.async}
		err := cmp.Or(next.Validate(), checkMembers(cluster.Settings{}, next, node.World{Members: c.members}))
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("got %v, want %q", err, c.refusal)
		}
	}
}
