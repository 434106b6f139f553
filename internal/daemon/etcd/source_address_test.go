package etcd

import (
	"net/netip"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
)

// The kernel uses 127.0.0.1 as the source address for all of 127.0.0.0/8.
func TestCheckSourceAddr(t *testing.T) {
	member := func(addr string, role cluster.NodeRole) cluster.Member {
		return cluster.Member{Name: "n" + addr[len(addr)-1:], Role: role, Addr: netip.MustParseAddr(addr), Ports: cluster.DefaultPorts()}
	}
	n1, n2, n3 := member("127.0.0.1", cluster.RoleData), member("127.0.0.2", cluster.RoleData), member("127.0.0.3", cluster.RoleData)
	for _, tc := range []struct {
		name  string
		self  cluster.Member
		other cluster.Member
		want  string
	}{
		{"from its own", n1, n2, ""},
		{"from another", n2, n3, "this host connects to n3 from 127.0.0.1, but only its configured address 127.0.0.2 is allowed there: ip route replace 127.0.0.0/8 dev lo src 127.0.0.2"},
		{"to a witness", n2, member("127.0.0.4", cluster.RoleWitness), ""},
		{"of a witness", member("127.0.0.4", cluster.RoleWitness), n2, ""},
	} {
		err := checkSourceAddr(tc.self, []cluster.Member{tc.self, tc.other})
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
}
