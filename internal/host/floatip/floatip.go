// Package floatip adds a floating IP address to a network interface, announces the address, resets its old connections, and checks
// whether a host can use it. The address always has a finite lifetime, and the kernel never selects it as a source address.
package floatip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Binding is a floating address with the interface that carries it on this host. The zero value means that the host has none.
type Binding struct {
	Addr    netip.Addr
	Network netip.Prefix // invalid if only the hook makes the address reachable
	Link    int          // interface index
	Hook    bool         // the hook replaces announcements
}

// Find returns the address that lies in one of this host's networks. With a hook, a single address may lie in any network, and
// uses the interface of the node's own address.
func Find(floating []netip.Addr, own netip.Addr, hookPath string) (Binding, error) {
	if len(floating) == 0 {
		return Binding{}, nil
	}
	hook, err := HasHook(hookPath)
	if err != nil {
		return Binding{}, err
	}
	local, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) { // each renewal of the address can interrupt the listing
		return Binding{}, fmt.Errorf("list addresses: %w", err)
	}
	return chooseBinding(floating, own, hook, local)
}

func chooseBinding(floating []netip.Addr, own netip.Addr, hook bool, local []netlink.Addr) (b Binding, err error) {
	ownLink := 0
	for _, l := range local {
		prefix, _ := netip.ParsePrefix(l.IPNet.String()) // an invalid prefix contains no address
		if prefix.Addr() == own {
			ownLink = l.LinkIndex
		}
		for _, a := range floating {
			switch {
			case prefix.IsSingleIP() || !prefix.Contains(a):
			case b.Addr.IsValid() && b.Addr != a:
				return Binding{}, fmt.Errorf("both %s and %s are in this host's networks: set one floating address per site", b.Addr, a)
			case prefix.Bits() > b.Network.Bits():
				b = Binding{a, prefix.Masked(), l.LinkIndex, hook}
			}
		}
	}
	if hook && !b.Addr.IsValid() && len(floating) == 1 {
		b = Binding{Addr: floating[0], Link: ownLink, Hook: true}
	}
	return b, nil
}

// hostAddr has a full-length prefix and a preferred lifetime of 0. Otherwise the kernel could use the address as the source of
// connections to other members, which accept only the node's own address.
func (b Binding) hostAddr() (netlink.Link, *netlink.Addr) {
	bits := b.Addr.BitLen()
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: b.Link}}, &netlink.Addr{
		IPNet: &net.IPNet{IP: b.Addr.AsSlice(), Mask: net.CIDRMask(bits, bits)}, Flags: unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE}
}

// Renew adds the address or restarts its lifetime, after which the kernel removes the address.
func (b Binding) Renew(lifetime time.Duration) error {
	link, addr := b.hostAddr()
	addr.ValidLft = max(1, int(lifetime/time.Second)) // 0 would mean forever
	if err := netlink.AddrReplace(link, addr); err != nil {
		return fmt.Errorf("add %s: %w", b.Addr, err)
	}
	return nil
}

// Receives reports whether the kernel delivers packets for the address to this host. For IPv6, that begins shortly after Renew.
func (b Binding) Receives() bool {
	routes, err := netlink.RouteGet(b.Addr.AsSlice())
	return err == nil && len(routes) > 0 && routes[0].Type == unix.RTN_LOCAL
}

// Remove removes the address if the interface has it.
func (b Binding) Remove() error {
	if err := netlink.AddrDel(b.hostAddr()); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("remove %s: %w", b.Addr, err)
	}
	return nil
}

// ForgetTracked deletes the kernel's connection tracking entries for an address that this host has given up.
func ForgetTracked(a netip.Addr) error {
	var filter netlink.ConntrackFilter
	_ = filter.AddIP(netlink.ConntrackOrigDstIP, a.AsSlice()) // fails only for a second address
	_, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, netlink.InetFamily(nl.GetIPFamily(a.AsSlice())), &filter)
	return err
}

// Link is the state of a network interface.
type Link struct {
	Name string // "" if the interface no longer exists
	Up   bool   // it is enabled and has a carrier
}

// ReadLink returns the state of the interface.
func (b Binding) ReadLink() (Link, error) {
	link, err := netlink.LinkByIndex(b.Link)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return Link{}, nil
	}
	if err != nil {
		return Link{}, fmt.Errorf("read the interface of %s: %w", b.Addr, err)
	}
	const up = unix.IFF_RUNNING | unix.IFF_LOWER_UP // the kernel updates the first flag up to a second late
	return Link{Name: link.Attrs().Name, Up: link.Attrs().RawFlags&up == up}, nil
}

// MAC returns the interface's Ethernet address, or nil if there is none.
func (b Binding) MAC() net.HardwareAddr {
	if link, err := netlink.LinkByIndex(b.Link); err == nil && len(link.Attrs().HardwareAddr) == 6 {
		return link.Attrs().HardwareAddr
	}
	return nil
}
