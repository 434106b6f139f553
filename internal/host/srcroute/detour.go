package srcroute

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"pgha/internal/base/remedy"
)

// neighborTimeout is enough for a host in the same network.
const neighborTimeout = 300 * time.Millisecond

// findMisroutedNeighbors returns an error if peers answer on link, but not by the host's routes. That happens with a wrong netmask, and
// when a container network or a VPN overlaps the nodes' network.
func findMisroutedNeighbors(ctx context.Context, link net.Interface, peers []netip.AddrPort) error {
	var first string
	var commands []string
	for _, peer := range peers {
		if fault := describeWrongRoute(ctx, link, peer); fault != "" {
			first = cmp.Or(first, fault)
			commands = append(commands, fmt.Sprintf("ip route replace %s dev %s", peer.Addr(), remedy.Quote(link.Name)))
		}
	}
	if first == "" {
		return nil
	}
	cause := fmt.Errorf("%s, but that node answers directly on %s; %s", first, link.Name, untilReboot)
	return remedy.With(cause, strings.Join(commands, " && "))
}

// describeWrongRoute returns "" unless the peer is known to be on link.
func describeWrongRoute(ctx context.Context, link net.Interface, peer netip.AddrPort) string {
	routes, err := netlink.RouteGet(peer.Addr().AsSlice())
	if errors.Is(err, unix.ENETUNREACH) {
		// The kernel may discard a reply to which it has no route, but it learns the hardware address.
		if answers(ctx, peer, directlyOn(link)) || isKnownNeighbor(link, peer.Addr()) {
			return fmt.Sprintf("this host has no route to %s, as with a wrong netmask", peer.Addr())
		}
	}
	if len(routes) == 0 || routes[0].LinkIndex == link.Index && routes[0].Gw == nil {
		return ""
	}
	// The peer may be starting, so the route gets a second chance.
	if answers(ctx, peer, nil) || !answers(ctx, peer, directlyOn(link)) || answers(ctx, peer, nil) {
		return ""
	}
	way := "the gateway " + routes[0].Gw.String()
	if other, err := net.InterfaceByIndex(routes[0].LinkIndex); err == nil && routes[0].Gw == nil {
		way = "the interface " + other.Name
	}
	return fmt.Sprintf("this host routes packets for %s to %s", peer.Addr(), way)
}

// socketOption is the Control function of a [net.Dialer].
type socketOption func(network, address string, c syscall.RawConn) error

// directlyOn makes a connection ignore the routes.
func directlyOn(link net.Interface) socketOption {
	return func(_, _ string, c syscall.RawConn) (err error) {
		failure := c.Control(func(fd uintptr) {
			err = errors.Join(unix.BindToDevice(int(fd), link.Name), unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DONTROUTE, 1))
		})
		return errors.Join(failure, err)
	}
}

func answers(ctx context.Context, peer netip.AddrPort, option socketOption) bool {
	conn, err := (&net.Dialer{Timeout: neighborTimeout, Control: option}).DialContext(ctx, "tcp", peer.String())
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

func isKnownNeighbor(link net.Interface, address netip.Addr) bool {
	neighbors, _ := netlink.NeighList(link.Index, netlink.FAMILY_ALL) // the next check reads them again
	return slices.ContainsFunc(neighbors, func(n netlink.Neigh) bool {
		return n.State == netlink.NUD_REACHABLE && n.IP.Equal(address.AsSlice())
	})
}

// ethernetMTU is the size of a packet that nearly every network carries.
const ethernetMTU = 1500

// FindJumboFrames returns an error if the interface that has an address sends larger packets than usual. Call it only when large
// packets are known to be lost.
func FindJumboFrames(own netip.Addr) error {
	link, _, found := findInterface(own)
	if !found || link.MTU <= ethernetMTU {
		return nil
	}
	cause := fmt.Errorf("the network loses the large packets of the interface %s, whose MTU is %d; %s", link.Name, link.MTU, untilReboot)
	return remedy.With(cause, fmt.Sprintf("ip link set dev %s mtu %d", remedy.Quote(link.Name), ethernetMTU))
}
