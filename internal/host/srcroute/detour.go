package srcroute

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"pgha/internal/base/remedy"
)

// neighborTimeout is enough for a host in the same network.
const neighborTimeout = 300 * time.Millisecond

// isDetour reports whether a neighbor answers on link, but not by the route that the host has chosen. That happens when a container
// network or a VPN overlaps the nodes' network.
func isDetour(ctx context.Context, route netlink.Route, link net.Interface, neighbor netip.AddrPort) bool {
	if route.LinkIndex == link.Index && route.Gw == nil {
		return false
	}
	direct := func(_, _ string, c syscall.RawConn) (err error) {
		failure := c.Control(func(fd uintptr) {
			err = errors.Join(unix.BindToDevice(int(fd), link.Name), unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DONTROUTE, 1))
		})
		return errors.Join(failure, err)
	}
	answers := func(d net.Dialer) bool {
		d.Timeout = neighborTimeout
		conn, err := d.DialContext(ctx, "tcp", neighbor.String())
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	}
	return answers(net.Dialer{Control: direct}) && !answers(net.Dialer{})
}

// describeDetour names the route to peer. Its command corrects the routes to all neighbors, which that route probably covers too.
func describeDetour(route netlink.Route, link net.Interface, peer netip.Addr, all []netip.AddrPort, network netip.Prefix) error {
	way := "the gateway " + route.Gw.String()
	if other, err := net.InterfaceByIndex(route.LinkIndex); err == nil && route.Gw == nil {
		way = "the interface " + other.Name
	}
	var commands []string
	for _, p := range all {
		if network.Contains(p.Addr()) {
			commands = append(commands, fmt.Sprintf("ip route replace %s dev %s", p.Addr(), remedy.Quote(link.Name)))
		}
	}
	cause := fmt.Errorf("this host routes packets for %s to %s, but that node answers only on %s; %s", peer, way, link.Name, untilReboot)
	return remedy.With(cause, strings.Join(commands, " && "))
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
