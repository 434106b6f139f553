// Package srcroute makes a host with several addresses connect to the other members from the node's address, which is the only one
// that their firewalls, etcd and pg_hba.conf accept. It uses policy routing, because libpq cannot bind a source address.
//
// Invariants:
//   - A host whose own routes choose the node's address gets no rule and no route.
//   - Only this host's connections to the given addresses and ports are affected, and no forwarded packet.
//   - The host's routes still choose the path. They are never changed.
package srcroute

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"pgha/internal/base/host"
)

const (
	// table is the number of pgha's routing table, "pgha" in ASCII.
	table = 0x70676861
	// protocol keeps systemd-networkd from deleting the rules and routes whenever it configures a link.
	protocol = unix.RTPROT_KERNEL
	// mainPriority is that of the kernel's rule for the main table.
	mainPriority = 32766
)

// Sync makes new connections to the ports of peers leave from own. Call it periodically, to follow the host's addresses and routes.
func Sync(own netip.Addr, peers []netip.Addr, ports []uint16) error {
	family := netlink.FAMILY_V4
	if own.Is6() {
		family = netlink.FAMILY_V6
	}
	var routes []netlink.Route
	for _, peer := range peers {
		if route, needed := correctedRoute(own, peer); needed {
			routes = append(routes, route)
		}
	}
	if err := apply(family, routes, ports); err != nil {
		return err
	}
	for _, route := range routes {
		if err := verify(own, route.Dst.IP, ports[0]); err != nil {
			return err
		}
	}
	return nil
}

// Remove deletes the rules and routes of [Sync].
func Remove() error {
	routesErr := syncRoutes(netlink.FAMILY_ALL, nil) // apply skips routes whose rules are gone
	return errors.Join(routesErr, apply(netlink.FAMILY_V4, nil, nil), apply(netlink.FAMILY_V6, nil, nil))
}

// correctedRoute returns the host's route to peer with own as its source, if the host would choose another source. Its lookups have no
// port, so they never see pgha's table. Other components report a missing route or address.
func correctedRoute(own, peer netip.Addr) (_ netlink.Route, needed bool) {
	if own.IsLoopback() || own.Is4() != peer.Is4() {
		return netlink.Route{}, false
	}
	chosen, err := netlink.RouteGet(peer.AsSlice())
	if err == nil && len(chosen) > 0 && chosen[0].Src.Equal(own.AsSlice()) {
		return netlink.Route{}, false
	}
	paths, err := netlink.RouteGetWithOptions(peer.AsSlice(), &netlink.RouteGetOptions{SrcAddr: own.AsSlice()})
	if err != nil || len(paths) == 0 || paths[0].Type != unix.RTN_UNICAST {
		return netlink.Route{}, false
	}
	if has, err := host.HasAddress(own); err == nil && !has {
		return netlink.Route{}, false
	}
	path := paths[0]
	route := netlink.Route{
		Table: table, Protocol: protocol, Dst: netlink.NewIPNet(peer.AsSlice()), Src: own.AsSlice(),
		LinkIndex: path.LinkIndex, Gw: path.Gw, MTU: path.MTU,
	}
	if path.Gw != nil {
		route.SetFlag(netlink.FLAG_ONLINK) // the table has no route to the gateway
	}
	return route, true
}

func verify(own netip.Addr, peer net.IP, port uint16) error {
	to := net.UDPAddr{IP: peer, Port: int(port)}
	from, err := host.SourceAddress(to.String())
	if err == nil && from != own {
		return fmt.Errorf("this host connects to %s from %s, because another routing rule precedes pgha's", peer, from)
	}
	return nil
}

// apply leaves exactly these routes in the table, and rules for the ports if there is a route.
func apply(family int, routes []netlink.Route, ports []uint16) error {
	rules, err := netlink.RuleList(family)
	if len(routes) == 0 && !slices.ContainsFunc(rules, isOwnRule) {
		return nil // also on a kernel without policy routing
	}
	if err != nil {
		return fmt.Errorf("list routing rules: %w", err)
	}
	if err := syncRoutes(family, routes); err != nil {
		return err
	}
	if len(routes) == 0 {
		ports = nil
	}
	return syncRules(rules, rulesFor(family, firstPriority(rules), ports))
}

func syncRoutes(family int, wanted []netlink.Route) error {
	present, err := netlink.RouteListFiltered(family, &netlink.Route{Table: table}, netlink.RT_FILTER_TABLE)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) { // a route that the list omits is written again
		return fmt.Errorf("list routes: %w", err)
	}
	for _, route := range without(wanted, present, sameRoute) {
		if err := netlink.RouteReplace(&route); err != nil {
			return fmt.Errorf("add a route to %s from %s: %w", route.Dst.IP, route.Src, err)
		}
	}
	for _, route := range without(present, wanted, sameDestination) {
		if err := netlink.RouteDel(&netlink.Route{Table: table, Dst: route.Dst}); err != nil {
			return fmt.Errorf("delete the route to %s: %w", route.Dst, err)
		}
	}
	return nil
}

func sameDestination(a, b netlink.Route) bool { return a.Dst.String() == b.Dst.String() }

func sameRoute(a, b netlink.Route) bool {
	return sameDestination(a, b) && a.Src.Equal(b.Src) && a.Gw.Equal(b.Gw) && a.LinkIndex == b.LinkIndex && a.MTU == b.MTU
}

// firstPriority returns a priority before all rules of other programs, such as those of wg-quick and Tailscale.
func firstPriority(rules []netlink.Rule) int {
	first := mainPriority
	for _, rule := range rules {
		if rule.Priority > 1 && !isOwnRule(rule) { // 0 belongs to the host's own addresses
			first = min(first, rule.Priority)
		}
	}
	return first - 1
}

func rulesFor(family, priority int, ports []uint16) (rules []netlink.Rule) {
	for _, port := range slices.Compact(slices.Sorted(slices.Values(ports))) {
		rule := netlink.NewRule()
		rule.Family, rule.Priority, rule.Table = family, priority, table
		rule.Protocol = protocol
		rule.IifName = "lo" // not forwarded
		rule.Dport = netlink.NewRulePortRange(port, port)
		if family == netlink.FAMILY_V4 {
			// IPv4 looks the route up again once it has a source. That lookup skips this rule, so a changed path applies at once.
			rule.Src = netlink.NewIPNet(net.IPv4zero)
		}
		rules = append(rules, *rule)
	}
	return rules
}

func syncRules(all, wanted []netlink.Rule) error {
	present := slices.DeleteFunc(all, func(rule netlink.Rule) bool { return !isOwnRule(rule) })
	for _, rule := range without(wanted, present, sameRule) {
		if err := netlink.RuleAdd(&rule); err != nil {
			return fmt.Errorf("add a routing rule: %w", err)
		}
	}
	for _, rule := range without(present, wanted, sameRule) {
		if err := netlink.RuleDel(&rule); err != nil {
			return fmt.Errorf("delete a routing rule: %w", err)
		}
	}
	return nil
}

func isOwnRule(rule netlink.Rule) bool { return rule.Table == table && rule.Dport != nil }

func sameRule(a, b netlink.Rule) bool { return a.Priority == b.Priority && *a.Dport == *b.Dport }

// without returns the elements of list that have no equal in others.
func without[T any](list, others []T, equal func(a, b T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(a T) bool {
		return slices.ContainsFunc(others, func(b T) bool { return equal(a, b) })
	})
}
