package srcroute

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"pgha/internal/base/remedy"
)

// discardingRoutes has the names that ip(8) gives to the types of routes that deliver nothing.
var discardingRoutes = map[int]string{unix.RTN_BLACKHOLE: "blackhole", unix.RTN_UNREACHABLE: "unreachable", unix.RTN_PROHIBIT: "prohibit"}

// untilReboot ends each cause.
const untilReboot = "correct the host's network configuration; until the next boot, this repairs it"

// FindObstacle returns the interface or route that keeps this host from sending to one of the peers, with the command that repairs it
// until the next boot. It returns nil if it knows none. Each peer has a port that answers if that host runs.
func FindObstacle(ctx context.Context, own netip.Addr, peers []netip.AddrPort) error {
	link, network, found := findInterface(own)
	if !found {
		return nil // other components report a missing address
	}
	name := remedy.Quote(link.Name)
	if link.Flags&net.FlagUp == 0 {
		cause := fmt.Errorf("the interface %s, which has %s, is down; %s", link.Name, own, untilReboot)
		return remedy.With(cause, "ip link set dev "+name+" up")
	}
	var routes []string
	for _, endpoint := range peers {
		peer := endpoint.Addr()
		_, err := netlink.RouteGet(peer.AsSlice())
		if err == nil {
			continue
		}
		if route := findDiscardingRoute(peer); route != "" {
			if !slices.Contains(routes, route) {
				routes = append(routes, route)
			}
			continue
		}
		if errors.Is(err, unix.ENETUNREACH) && network.Contains(peer) && link.Flags&net.FlagRunning != 0 {
			cause := fmt.Errorf("this host has no route to %s; %s", peer, untilReboot)
			return remedy.With(cause, fmt.Sprintf("ip route add %s dev %s", network, name))
		}
	}
	if len(routes) == 0 {
		return findMisroutedNeighbors(ctx, link, peers)
	}
	cause := fmt.Errorf("this host's routes discard packets to other nodes (%s); %s", strings.Join(routes, ", "), untilReboot)
	return remedy.With(cause, "ip route del "+strings.Join(routes, " && ip route del "))
}

// findInterface returns the interface that has an address, and the network of that address.
func findInterface(own netip.Addr) (_ net.Interface, network netip.Prefix, found bool) {
	links, _ := net.Interfaces() // without them, nothing is known
	for _, link := range links {
		addrs, _ := link.Addrs()
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr() == own {
				return link, p.Masked(), true
			}
		}
	}
	return net.Interface{}, netip.Prefix{}, false
}

// findDiscardingRoute returns the type and destination of such a route to peer in the main table, or "". It ignores a default route,
// whose removal would not help.
func findDiscardingRoute(peer netip.Addr) string {
	routes, _ := netlink.RouteList(nil, netlink.FAMILY_ALL) // the next check reads them again
	for _, r := range routes {
		if kind := discardingRoutes[r.Type]; kind != "" && r.Dst != nil && !r.Dst.IP.IsUnspecified() && r.Dst.Contains(peer.AsSlice()) {
			return kind + " " + r.Dst.String()
		}
	}
	return ""
}
