package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Clients names the source of Lab.Dial and Lab.Command traffic, in Cut and Heal and in the hosts' /etc/hosts.
const Clients = "clients"

const (
	maxHosts = 16
	bridge   = "br0"
	// clientHost and firstHost are last bytes of addresses and of MACs.
	clientHost, firstHost = 1, 11
	spareHost             = 100
)

var subnet, subnet6 = netip.MustParsePrefix("10.123.0.0/24"), netip.MustParsePrefix("fd00:123::/64")

// Subnet returns the network of all IPv4 labs. Labs do not clash because each has its own namespaces.
func Subnet() netip.Prefix { return subnet }

// ClientAddr returns the source address of Lab.Dial and Lab.Command in an IPv4 lab.
func ClientAddr() netip.Addr { return addrOf(subnet, clientHost) }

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

func portName(host string) string { return "p-" + host }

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
	attrs.Name, attrs.HardwareAddr = bridge, macOf(clientHost)
	if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs}); err != nil {
		return fmt.Errorf("add bridge: %w", err)
	}
	if err := setUpLink(bridge, clientHost, l.subnet); err != nil {
		return err
	}
	return l.applyCuts()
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
	master := bridge
	if h.Remote() {
		master = remoteBridge
	}
	br, err := netlink.LinkByName(master)
	if err != nil {
		return fmt.Errorf("find bridge: %w", err)
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MasterIndex = portName(h.name), br.Attrs().Index
	veth := netlink.NewVeth(attrs)
	veth.PeerName, veth.PeerHardwareAddr, veth.PeerNamespace = "eth0", macOf(firstHost+h.index), netlink.NsPid(pid)
	if err := netlink.LinkAdd(veth); err != nil {
		return fmt.Errorf("add link: %w", err)
	}
	if err := netlink.LinkSetUp(veth); err != nil {
		return fmt.Errorf("set up link: %w", err)
	}
	return nil
}

// port finds the host's link in the switch, nil if there is none.
func (h *Host) port() (netlink.Link, error) {
	link, err := netlink.LinkByName(portName(h.name))
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("find link: %w", err)
	}
	return link, nil
}

// linkDown stops the host's traffic both ways. It runs on the lab's thread.
func (h *Host) linkDown() error {
	link, err := h.port()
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
	link, err := h.port()
	if link == nil || err != nil {
		return err
	}
	// The link may vanish concurrently with the host's namespace.
	if err := netlink.LinkDel(link); err != nil && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("remove link: %w", err)
	}
	return nil
}

// pair is a link between two hosts: their names in order.
type pair [2]string

func pairOf(a, b string) pair {
	if a > b {
		a, b = b, a
	}
	return pair{a, b}
}

// Cut drops all packets between a and b, in both directions, until Heal. Either can be Clients. It is idempotent.
func (l *Lab) Cut(a, b string) error {
	return l.updateRules(fmt.Sprintf("cut %s from %s", a, b), []string{a, b}, func() { l.cuts[pairOf(a, b)] = true })
}

// Heal undoes Cut, but not Isolate.
func (l *Lab) Heal(a, b string) error {
	return l.updateRules(fmt.Sprintf("heal %s to %s", a, b), []string{a, b}, func() { delete(l.cuts, pairOf(a, b)) })
}

// Isolate drops everything to and from the host, until Rejoin.
func (l *Lab) Isolate(a string) error {
	return l.updateRules("isolate "+a, []string{a}, func() { l.isolated[a] = true })
}

// Rejoin undoes Isolate, but not Cut.
func (l *Lab) Rejoin(a string) error {
	return l.updateRules("rejoin "+a, []string{a}, func() { delete(l.isolated, a) })
}

func (l *Lab) updateRules(action string, names []string, change func()) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, n := range names {
		known := slices.ContainsFunc(l.hosts, func(h *Host) bool { return h.name == n })
		if !known && (n != Clients || len(names) == 1) {
			return fmt.Errorf("%s: no host %q", action, n)
		}
		if slices.Contains(names[:i], n) {
			return fmt.Errorf("%s: a host has no link to itself", action)
		}
	}
	change()
	if err := l.runInSwitch(l.applyCuts); err != nil {
		return fmt.Errorf("%s: %w", action, err)
	}
	l.log.Info("network changed", "change", action)
	return nil
}

// dropRule drops packets on a bridge hook that enter through iif and leave through oif. "" matches any interface.
type dropRule struct {
	hook     string
	iif, oif string
}

// dropRules returns the rules for cut links and isolated hosts.
func dropRules(cuts map[pair]bool, isolated map[string]bool) []dropRule {
	var rules []dropRule
	for cut := range cuts {
		for _, d := range []pair{cut, {cut[1], cut[0]}} {
			switch {
			case d[0] == Clients:
				rules = append(rules, dropRule{hook: "output", oif: portName(d[1])})
			case d[1] == Clients:
				rules = append(rules, dropRule{hook: "input", iif: portName(d[0])})
			default:
				rules = append(rules, dropRule{hook: "forward", iif: portName(d[0]), oif: portName(d[1])})
			}
		}
	}
	for name := range isolated {
		p := portName(name)
		rules = append(rules, dropRule{hook: "input", iif: p}, dropRule{hook: "output", oif: p},
			dropRule{hook: "forward", iif: p}, dropRule{hook: "forward", oif: p})
	}
	return rules
}

// applyCuts replaces the switch's rules in one transaction. It runs on the lab's thread, with l.mu held or before New returns.
func (l *Lab) applyCuts() error {
	conn, err := nftables.New()
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	table := &nftables.Table{Family: nftables.TableFamilyBridge, Name: "pghalab"}
	conn.AddTable(table) // so that the delete cannot fail
	conn.DelTable(table)
	conn.AddTable(table)
	chains := map[string]*nftables.Chain{}
	for name, hook := range map[string]*nftables.ChainHook{
		"input": nftables.ChainHookInput, "forward": nftables.ChainHookForward, "output": nftables.ChainHookOutput,
	} {
		chains[name] = conn.AddChain(&nftables.Chain{
			Name: name, Table: table, Type: nftables.ChainTypeFilter,
			Hooknum: hook, Priority: nftables.ChainPriorityFilter,
		})
	}
	for _, d := range slices.Concat(dropRules(l.cuts, l.isolated), oneWayDrops(l.oneWay)) {
		exprs := slices.Concat(matchName(expr.MetaKeyIIFNAME, d.iif), matchName(expr.MetaKeyOIFNAME, d.oif),
			[]expr.Any{&expr.Verdict{Kind: expr.VerdictDrop}})
		conn.AddRule(&nftables.Rule{Table: table, Chain: chains[d.hook], Exprs: exprs})
		if l.link.taps != nil {
			hook, exprs := l.dropBetweenSites(d)
			conn.AddRule(&nftables.Rule{Table: table, Chain: chains[hook], Exprs: exprs})
		}
	}
	for port := range l.ports {
		for _, exprs := range dropPort(port) {
			conn.AddRule(&nftables.Rule{Table: table, Chain: chains["forward"], Exprs: exprs})
		}
	}
	if l.loss > 0 {
		conn.AddRule(&nftables.Rule{Table: table, Chain: chains["forward"], Exprs: dropPercent(l.loss)})
	}
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("replace the switch's rules (the kernel needs nftables' bridge family): %w", err)
	}
	return nil
}

func matchName(key expr.MetaKey, name string) []expr.Any {
	if name == "" {
		return nil
	}
	data := make([]byte, unix.IFNAMSIZ)
	copy(data, name)
	return []expr.Any{
		&expr.Meta{Key: key, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: data},
	}
}

// dialIn dials from the network namespace at nsPath.
func (l *Lab) dialIn(ctx context.Context, d *net.Dialer, nsPath, network, addr string) (net.Conn, error) {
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
