package host

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// HasAddress reports whether one of the host's interfaces carries the address.
func HasAddress(a netip.Addr) (bool, error) {
	addrs, err := addresses()
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(addrs, func(h hostAddr) bool { return h.addr == a.Unmap().WithZone("") }), nil
}

// DefaultAddress returns the address of the interface with the default route, preferring IPv4. Other hosts most likely use it to
// reach this host. It fails if there is no single candidate, and lists any candidates.
func DefaultAddress() (netip.Addr, error) {
	addrs, err := addresses()
	if err != nil {
		return netip.Addr{}, err
	}
	routes, err := defaultRoutes()
	if err != nil {
		return netip.Addr{}, err
	}
	got, err := chooseAddress(routes, addrs)
	if err != nil {
		if from, ok := preferredSource(routes, addrs); ok {
			return from, nil
		}
	}
	return got, err
}

// preferredSource returns the source address that the kernel picks among several on the default route's interface.
func preferredSource(routes []defaultRoute, addrs []hostAddr) (netip.Addr, bool) {
	// These addresses are reserved for documentation. No packet is sent.
	for i, remote := range []string{"192.0.2.1:9", "[2001:db8::1]:9"} {
		best := bestRoutes(routes, i == 1)
		if len(best) == 0 {
			continue
		}
		from, err := SourceAddress(remote)
		ok := err == nil && len(best) == 1 &&
			slices.ContainsFunc(addrs, func(a hostAddr) bool { return a.usable && a.addr == from && a.link == best[0].link })
		return from, ok
	}
	return netip.Addr{}, false
}

type hostAddr struct {
	addr netip.Addr
	link int
	// usable is set for a stable address that other hosts can reach.
	usable bool
}

type defaultRoute struct {
	link   int
	v6     bool
	metric int
	source netip.Addr // preferred source address, if any
}

// chooseAddress is the decision behind DefaultAddress.
func chooseAddress(routes []defaultRoute, addrs []hostAddr) (netip.Addr, error) {
	for _, v6 := range []bool{false, true} {
		best := bestRoutes(routes, v6)
		if len(best) == 0 {
			continue
		}
		if src := best[0].source; src.IsValid() && len(best) == 1 {
			return src, nil
		}
		return singleAddress(addrs, func(a hostAddr) bool {
			return a.addr.Is6() == v6 && slices.ContainsFunc(best, func(r defaultRoute) bool { return r.link == a.link })
		})
	}
	return singleAddress(addrs, func(hostAddr) bool { return true })
}

// bestRoutes returns the routes of one family with the lowest metric.
func bestRoutes(routes []defaultRoute, v6 bool) []defaultRoute {
	var best []defaultRoute
	for _, r := range routes {
		switch {
		case r.v6 != v6 || len(best) > 0 && r.metric > best[0].metric:
		case len(best) > 0 && r.metric == best[0].metric:
			best = append(best, r)
		default:
			best = []defaultRoute{r}
		}
	}
	return best
}

// singleAddress returns the only usable candidate, or an error.
func singleAddress(addrs []hostAddr, candidate func(hostAddr) bool) (netip.Addr, error) {
	var found []netip.Addr
	var texts []string
	for _, a := range addrs {
		if a.usable && candidate(a) && !slices.Contains(found, a.addr) {
			found = append(found, a.addr)
			texts = append(texts, a.addr.String())
		}
	}
	switch len(found) {
	case 0:
		return netip.Addr{}, errors.New("this host has no address that other nodes can reach: configure the network, " +
			"or specify the address")
	case 1:
		return found[0], nil
	}
	return netip.Addr{}, fmt.Errorf("this host has several addresses (%s): specify the one that the other nodes can reach",
		strings.Join(texts, ", "))
}

func addresses() ([]hostAddr, error) {
	list, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("list addresses: %w", err)
	}
	const transient = unix.IFA_F_TENTATIVE | unix.IFA_F_DADFAILED | unix.IFA_F_DEPRECATED
	var out []hostAddr
	for _, a := range list {
		addr, ok := netip.AddrFromSlice(a.IP)
		if !ok {
			continue
		}
		addr = addr.Unmap()
		flags := transient
		if addr.Is6() {
			flags |= unix.IFA_F_TEMPORARY // for IPv4 this bit means "secondary"
		}
		out = append(out, hostAddr{
			addr: addr, link: a.LinkIndex,
			usable: addr.IsGlobalUnicast() && a.Scope == unix.RT_SCOPE_UNIVERSE && a.Flags&flags == 0,
		})
	}
	return out, nil
}

func defaultRoutes() ([]defaultRoute, error) {
	var out []defaultRoute
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		list, err := netlink.RouteList(nil, family)
		if err != nil {
			return nil, fmt.Errorf("list routes: %w", err)
		}
		for _, r := range list {
			if r.Dst != nil {
				if ones, _ := r.Dst.Mask.Size(); ones != 0 {
					continue
				}
			}
			if r.Type != unix.RTN_UNICAST {
				continue
			}
			route := defaultRoute{link: r.LinkIndex, v6: family == netlink.FAMILY_V6, metric: r.Priority}
			if src, ok := netip.AddrFromSlice(r.Src); ok {
				route.source = src.Unmap()
			}
			if len(r.MultiPath) == 0 {
				out = append(out, route)
			}
			for _, hop := range r.MultiPath {
				route.link = hop.LinkIndex
				out = append(out, route)
			}
		}
	}
	return out, nil
}

// SourceAddress returns the local address used to reach hostport. No packet is sent: connecting a UDP socket only consults the
// routing table.
func SourceAddress(hostport string) (netip.Addr, error) {
	c, err := net.Dial("udp", hostport)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("find route to %s: %w", hostport, err)
	}
	defer func() { _ = c.Close() }() // nothing was sent
	ap, err := netip.ParseAddrPort(c.LocalAddr().String())
	if err != nil {
		return netip.Addr{}, fmt.Errorf("find route to %s: %w", hostport, err)
	}
	return ap.Addr().Unmap(), nil
}
