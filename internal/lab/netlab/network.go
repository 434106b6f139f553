package netlab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"runtime"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Clients names the source of traffic from the switch, in the hosts' /etc/hosts.
const Clients = "clients"

const (
	maxHosts = 16
	// Bridge is the name of the switch's bridge.
	Bridge = "br0"
	// clientHost and firstHost are last bytes of addresses and of MACs.
	clientHost, firstHost = 1, 11
	spareHost             = 100
)

var subnet = netip.MustParsePrefix("10.123.0.0/24")

// Subnet returns the network of all IPv4 labs. Labs do not clash because each has its own namespaces.
func Subnet() netip.Prefix { return subnet }

// Subnet is the network of this lab.
func (l *Lab) Subnet() netip.Prefix { return l.subnet }

// SpareAddr returns an address of the lab's network that no host gets.
func (l *Lab) SpareAddr() netip.Addr { return addrOf(l.subnet, spareHost) }

func addrOf(prefix netip.Prefix, n int) netip.Addr {
	b := prefix.Addr().AsSlice()
	b[len(b)-1] = byte(n)
	a, _ := netip.AddrFromSlice(b) // the length is always valid
	return a
}

// macOf returns a fixed MAC address, so that neighbour entries stay valid across power cycles.
func macOf(n int) net.HardwareAddr { return net.HardwareAddr{0x02, 0, 0, 0, 0, byte(n)} }

// ClientMAC returns the source MAC address of Lab.Dial.
func ClientMAC() net.HardwareAddr { return macOf(clientHost) }

// MAC returns the address of the host's eth0.
func (h *Host) MAC() net.HardwareAddr { return macOf(firstHost + h.index) }

// PortName returns the name of a host's link in the switch.
func PortName(host string) string { return "p-" + host }

// SetBridge names the bridge to which the host is attached from its next boot on.
func (h *Host) SetBridge(name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.bridge = name
}

// setUpSwitch runs on the lab's thread.
func (l *Lab) setUpSwitch() error {
	// Keep bridged packets out of the IP-level hooks. The files exist only with br_netfilter.
	for _, name := range []string{"iptables", "ip6tables", "arptables"} {
		err := os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-"+name, []byte("0"), 0)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("set up bridge: %w", err)
		}
	}
	// Give each host its own small TCP hash table. Before Linux 6.1 all hosts share the machine's table, and listing sockets
	// scans all of it.
	err := os.WriteFile("/proc/sys/net/ipv4/tcp_child_ehash_entries", []byte("8192"), 0)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("enable per-host TCP hash tables: %w", err)
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.HardwareAddr = Bridge, macOf(clientHost)
	if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs}); err != nil {
		return fmt.Errorf("add bridge: %w", err)
	}
	return setUpLink(Bridge, clientHost, l.subnet)
}

// setUpLink assigns an address and permanent neighbours to a link in the current network namespace. Connections to an unreachable
// host then time out instead of failing with "no route to host" after three seconds.
func setUpLink(name string, own int, prefix netip.Prefix) error {
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return fmt.Errorf("find loopback: %w", err)
	}
	if err := netlink.LinkSetUp(lo); err != nil {
		return fmt.Errorf("set up loopback: %w", err)
	}
	link, err := netlink.LinkByName(name)
	if err != nil {
		return fmt.Errorf("find link %s: %w", name, err)
	}
	addr := addrOf(prefix, own)
	a := &netlink.Addr{IPNet: &net.IPNet{IP: addr.AsSlice(), Mask: net.CIDRMask(prefix.Bits(), addr.BitLen())}}
	family := netlink.FAMILY_V4
	if addr.Is6() {
		family, a.Flags = netlink.FAMILY_V6, unix.IFA_F_NODAD // usable immediately
	}
	if err := netlink.AddrAdd(link, a); err != nil {
		return fmt.Errorf("add address to %s: %w", name, err)
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return fmt.Errorf("set up link %s: %w", name, err)
	}
	others := []int{clientHost}
	for i := range maxHosts {
		others = append(others, firstHost+i)
	}
	for _, n := range others {
		if n == own {
			continue
		}
		err := netlink.NeighSet(&netlink.Neigh{
			LinkIndex: link.Attrs().Index, Family: family, State: netlink.NUD_PERMANENT,
			IP: addrOf(prefix, n).AsSlice(), HardwareAddr: macOf(n),
		})
		if err != nil {
			return fmt.Errorf("add neighbour to %s: %w", name, err)
		}
	}
	return nil
}

// plugIn connects the network namespace of pid with the switch, as eth0. It
// runs on the lab's thread.
func (h *Host) plugIn(pid int) error {
	if err := h.unplug(); err != nil { // left over if init died unexpectedly
		return err
	}
	h.mu.Lock()
	master := h.bridge
	h.mu.Unlock()
	br, err := netlink.LinkByName(master)
	if err != nil {
		return fmt.Errorf("find bridge: %w", err)
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MasterIndex = PortName(h.name), br.Attrs().Index
	veth := netlink.NewVeth(attrs)
	veth.PeerName, veth.PeerHardwareAddr, veth.PeerNamespace = "eth0", h.MAC(), netlink.NsPid(pid)
	if err := netlink.LinkAdd(veth); err != nil {
		return fmt.Errorf("add link: %w", err)
	}
	if err := netlink.LinkSetUp(veth); err != nil {
		return fmt.Errorf("set up link: %w", err)
	}
	return nil
}

// Port finds the host's link in the switch, nil if there is none. It runs on the lab's thread.
func (h *Host) Port() (netlink.Link, error) {
	link, err := netlink.LinkByName(PortName(h.name))
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("find link: %w", err)
	}
	return link, nil
}

// SetPortDown stops the host's traffic both ways. It runs on the lab's thread.
func (h *Host) SetPortDown() error {
	link, err := h.Port()
	if link == nil || err != nil {
		return err
	}
	if err := netlink.LinkSetDown(link); err != nil {
		return fmt.Errorf("set link down: %w", err)
	}
	return nil
}

// unplug removes the host's link, if there is one. It runs on the lab's thread.
func (h *Host) unplug() error {
	link, err := h.Port()
	if link == nil || err != nil {
		return err
	}
	// The link may vanish concurrently with the host's namespace.
	if err := netlink.LinkDel(link); err != nil && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("remove link: %w", err)
	}
	return nil
}

// DialFrom dials from the network namespace at nsPath.
func (l *Lab) DialFrom(ctx context.Context, d *net.Dialer, nsPath, network, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	if h := l.Host(host); h != nil {
		host = h.Addr().String()
	}
	// A name would go to the machine's resolver, on other threads.
	if _, err := netip.ParseAddr(host); err != nil {
		return nil, fmt.Errorf("dial %s: neither an IP address nor a host of the lab", addr)
	}
	type result struct {
		conn net.Conn
		err  error
	}
	done := make(chan result, 1)
	go func() {
		runtime.LockOSThread()
		conn, restored, err := dialThread(ctx, d, nsPath, network, net.JoinHostPort(host, port))
		if restored {
			runtime.UnlockOSThread()
		} // else the thread ends with the goroutine
		done <- result{conn, err}
	}()
	r := <-done
	return r.conn, r.err
}

// dialThread switches the current thread to nsPath and dials. restored reports whether the thread is back in its original namespace.
func dialThread(ctx context.Context, d *net.Dialer, nsPath, network, addr string) (_ net.Conn, restored bool, err error) {
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, true, fmt.Errorf("open own namespace: %w", err)
	}
	defer func() { _ = own.Close() }()
	target, err := os.Open(nsPath)
	if err != nil {
		return nil, true, fmt.Errorf("open namespace to dial from: %w", err)
	}
	defer func() { _ = target.Close() }()
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, true, fmt.Errorf("enter namespace to dial from: %w", err)
	}
	conn, err := d.DialContext(ctx, network, addr)
	if unix.Setns(int(own.Fd()), unix.CLONE_NEWNET) == nil {
		restored = true
	}
	return conn, restored, err
}
