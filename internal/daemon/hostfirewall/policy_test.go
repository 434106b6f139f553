package hostfirewall

import (
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

var cmpAddrs = cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{})

// newBareFirewall returns a Firewall on which Open has not been called.
func newBareFirewall(cfg config.File, state config.State) *Firewall {
	log := slog.New(slog.DiscardHandler)
	return New(node.New(config.Paths{}, cfg, state, log, node.Deps{}), log, func() []netip.Addr { return nil })
}

func parseAddrs(list ...string) (out []netip.Addr) {
	for _, s := range list {
		out = append(out, netip.MustParseAddr(s))
	}
	return out
}

func parsePrefixes(list ...string) (out []netip.Prefix) {
	for _, s := range list {
		out = append(out, netip.MustParsePrefix(s))
	}
	return out
}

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

// checkRefusal checks that err is a refusal that contains want, or nil if want is "".
func checkRefusal(t *testing.T, err error, want string) {
	t.Helper()
	var refusal *cluster.Error
	switch {
	case want == "" && err == nil:
	case want == "" || !errors.As(err, &refusal) || !strings.Contains(err.Error(), want):
		t.Errorf("error %v, want a refusal with %q", err, want)
	}
}

func TestPolicy(t *testing.T) {
	cfg := config.Default()
	cfg.Name, cfg.Address = "n1", netip.MustParseAddr("10.0.0.1")
	clients := parsePrefixes("10.1.0.0/16")
	w := node.World{Members: testMembers(), JoinOpen: true,
		Settings: cluster.Settings{ClientNets: clients, ProbeAddrs: parseAddrs("168.63.129.16")}}
	all := firewall.Ports{Postgres: 5442, ReadWrite: 5432, ReadOnly: 5433, Patroni: 8008,
		EtcdClient: 2379, EtcdPeer: 2380, Stats: 8404, Health: 8405, API: 8432}
	for _, tc := range []struct {
		name  string
		role  cluster.NodeRole
		state config.State
		w     node.World
		want  firewall.Policy
	}{
		{"a data node", cluster.RoleData, config.State{}, w, firewall.Policy{
			Mode: config.FirewallPorts, Ports: all, Members: parseAddrs("10.0.0.1", "10.0.0.2", "10.0.0.3"), Clients: clients,
			Probes: parseAddrs("168.63.129.16", "fe80::1234:5678:9abc"), JoinOpen: true,
		}},
		{"a witness guards two ports", cluster.RoleWitness, config.State{}, w, firewall.Policy{
			Mode: config.FirewallPorts, Ports: firewall.Ports{EtcdPeer: 2380, API: 8432},
			Members: parseAddrs("10.0.0.1", "10.0.0.2", "10.0.0.3"),
			Clients: clients, Probes: parseAddrs("168.63.129.16", "fe80::1234:5678:9abc"), JoinOpen: true,
		}},
		{"former members may ask what became of them", cluster.RoleData, config.State{},
			node.World{Members: testMembers(), Former: []cluster.FormerMember{
				{Name: "n2", Addr: parseAddrs("10.0.0.9")[0]}, {Name: "n4", Addr: parseAddrs("10.0.0.2")[0]},
				{Name: "n2", Addr: parseAddrs("10.0.0.9")[0]},
			}}, firewall.Policy{Mode: config.FirewallPorts, Ports: all,
				Members: parseAddrs("10.0.0.1", "10.0.0.2", "10.0.0.3"), Former: parseAddrs("10.0.0.9")}},
		{"the first start lets in whom the cluster's answer named", cluster.RoleData, config.State{InitialCluster: map[string]string{
			"n1": "https://10.0.0.1:2380", "n2": "https://10.0.0.2:2380", "bad": "nonsense", "worse": "https://host:2380",
		}}, node.World{}, firewall.Policy{Mode: config.FirewallPorts, Ports: all, Members: parseAddrs("10.0.0.1", "10.0.0.2")}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			cfg.Role = tc.role
			f := newBareFirewall(cfg, tc.state)
			f.sshPorts = []uint16{22}
			tc.want.Log = true
			got, err := buildPolicy(f.collectInput(tc.w))
			if err != nil {
				t.Error(err)
			}
			if diff := cmp.Diff(tc.want, got, cmpAddrs); diff != "" {
				t.Errorf("policy (-want +got):\n%s", diff)
			}
		})
	}
}
