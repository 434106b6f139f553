package hostfirewall

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/host/srcroute"
	"pgha/internal/node/advice"
)

// sourceCheckInterval is how long new connections may leave from an address that the host has just been given.
const sourceCheckInterval = 2 * time.Second

// NetworkProblem labels the condition of an interface or a route that cuts this host off. An upgrade only reveals it.
const NetworkProblem = "network"

// RouteFromOwnAddress makes all programs connect to present and former members from the address that those admit. It does not depend on
// this node's firewall mode. While a member is silent, it also reports an interface or a route that explains that.
func (f *Firewall) RouteFromOwnAddress(ctx context.Context) {
	own, w := f.n.Config.Address, f.n.World()
	peers := slices.Concat(memberAddrs(w, own, f.n.State.InitialCluster), formerAddrs(w, f.former()))
	ports := firewallPorts(f.n.Config.Ports).Numbers()
	for _, m := range w.Members {
		ports = append(ports, firewallPorts(m.Ports).Numbers()...)
	}
	err := srcroute.Sync(own, peers, ports)
	if err != nil {
		err = fmt.Errorf("%w; the other members accept only %s: add src %[2]s to this host's routes to them", err, own)
	}
	obstacle := f.findObstacle(ctx)
	f.n.RecordCondition(api.Condition{Code: api.CodeSourceAddress, Subject: NetworkProblem}.Involving(advice.InvolvesMembers), obstacle)
	if obstacle != nil {
		err = nil // a consequence
	}
	f.n.ProblemContext(ctx, api.CodeSourceAddress, err)
}

// findObstacle returns the setting of this host's network that explains why a member is silent, or nil.
func (f *Firewall) findObstacle(ctx context.Context) error {
	own, silent := f.n.Config.Address, f.n.Peers.Unreachable()
	if len(silent) == 0 {
		return nil
	}
	var peers []netip.AddrPort
	losesLargePackets := false
	for _, m := range silent {
		peers = append(peers, netip.AddrPortFrom(m.Addr, m.Ports.API))
		losesLargePackets = losesLargePackets || f.n.Peers.PathFault(m.Name, nil) == api.LargePacketsLost
	}
	if obstacle := srcroute.FindObstacle(ctx, own, peers); obstacle != nil || !losesLargePackets {
		return obstacle
	}
	return srcroute.FindJumboFrames(own)
}

func (f *Firewall) runSourceCheck(ctx context.Context) error {
	f.RouteFromOwnAddress(ctx)
	return nil
}
