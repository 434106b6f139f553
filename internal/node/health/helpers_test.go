package health

import (
	"log/slog"
	"net/netip"

	"github.com/google/go-cmp/cmp/cmpopts"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

var cmpAddrs = cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{})

func discardLog() *slog.Logger { return slog.New(slog.DiscardHandler) }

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

func newNode(name string, deps node.Deps) *node.Node {
	return node.New(config.Paths{}, config.File{Name: name}, config.State{}, discardLog(), deps)
}
