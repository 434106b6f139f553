package firewall

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"
)

// The values of [Policy.Mode].
const (
	// ModePorts restricts pgha's ports to the sources in the policy.
	ModePorts = "ports"
	// ModeHost also blocks all other inbound traffic except SSH, essential IP control traffic and ports that Extra opens.
	ModeHost = "host"
	// ModeOff leaves no table in the kernel.
	ModeOff = "off"
)

const (
	// LogPrefix starts the kernel log line of a dropped packet.
	LogPrefix = "pgha-drop "
	// LogRate is the maximum number of dropped packets logged per second.
	LogRate = 5
	// AdmittedMark is the packet mark of [Policy.Mark], "pgha" in ASCII. Another program might set a single bit by coincidence.
	AdmittedMark = 0x70676861
)

// Ports are the TCP ports that the policy guards. Zero means that this node does not use the port (a witness has no PostgreSQL),
// so it is treated like any other port on the host. Field order determines rule order.
type Ports struct {
	Postgres   uint16
	ReadWrite  uint16
	ReadOnly   uint16
	Patroni    uint16
	EtcdClient uint16
	EtcdPeer   uint16
	Stats      uint16
	Health     uint16
	API        uint16
	Direct     uint16 `json:",omitempty"`
}

// namedPort is a port with the name used in messages and counters.
type namedPort struct {
	name string
	port uint16
}

// all lists the ports in use, in the order of the rules.
func (p Ports) all() []namedPort {
	var used []namedPort
	for field, port := range reflect.ValueOf(p).Fields() {
		if n := port.Uint(); n != 0 {
			used = append(used, namedPort{strings.ToLower(field.Name), uint16(n)})
		}
	}
	return used
}

// Numbers returns the ports in use, all of which members may reach.
func (p Ports) Numbers() []uint16 {
	var out []uint16
	for _, n := range p.all() {
		out = append(out, n.port)
	}
	return out
}

// Client returns the ports that clients may reach.
func (p Ports) Client() []uint16 {
	return nonzeroPorts(p.ReadWrite, p.ReadOnly, p.Direct, p.Stats, p.Health, p.API)
}

// Probe returns the ports that load balancer probes may reach.
func (p Ports) Probe() []uint16 { return nonzeroPorts(p.ReadWrite, p.ReadOnly, p.Direct, p.Health) }

func nonzeroPorts(ports ...uint16) []uint16 {
	return slices.DeleteFunc(ports, func(p uint16) bool { return p == 0 })
}

// Policy defines which sources may reach which ports.
type Policy struct {
	// Mode is ModePorts, ModeHost or ModeOff.
	Mode string
	// Ports are the ports to guard.
	Ports Ports
	// Members holds the address of every member of the cluster, this one and
	// the witness included. They may reach every port.
	Members []netip.Addr
	// Clients may reach ReadWrite, ReadOnly, Direct, Stats, Health and API. An empty list admits no clients.
	Clients []netip.Prefix
	// Probes are the sources of a load balancer's health probes. They may reach
	// Health, ReadWrite, ReadOnly and Direct.
	Probes []netip.Addr
	// Former holds the addresses of former members. They may reach API to learn of their removal.
	Former []netip.Addr
	// SilentSites holds the networks around the silent members of other sites. They may reach API, because a site that has taken over
	// may have new nodes, which must announce that.
	SilentSites []netip.Prefix `json:",omitempty"`
	// JoinOpen opens API to all sources so that a new host can join. New connections are rate-limited per source and in total.
	JoinOpen bool

	// SSH lists sshd's ports, which are open to Managers (ModeHost only).
	SSH []uint16
	// Managers are the networks allowed to use SSH; empty means all (ModeHost only).
	Managers []netip.Prefix
	// Live lists the peers of active SSH sessions. Regardless of Managers, they may reach SSH for LiveFor after the first Apply
	// that names them. The kernel enforces the expiry (ModeHost only).
	Live []netip.Addr
	// LiveFor is the TTL of Live entries. It must be at least a millisecond if Live is not empty.
	LiveFor time.Duration
	// Extra holds the operator's rules. The first match wins; none can block a member from pgha's ports.
	Extra []CustomRule
	// Log writes dropped packets to the kernel's log, with LogPrefix, at most
	// LogRate of them a second.
	Log bool
	// Mark sets AdmittedMark on the packets that are admitted to Ports, so that pgha's rule in ufw accepts them.
	Mark bool `json:",omitempty"`
}

// NamesClients reports whether the operator has admitted or denied any client in a network to the read-write port.
func (p Policy) NamesClients(network netip.Prefix) bool {
	names := func(r CustomRule) bool {
		fromNetwork := len(r.From) == 0 || slices.ContainsFunc(r.From, network.Overlaps)
		return fromNetwork && r.Proto == ProtoTCP && r.Ports.contains(p.Ports.ReadWrite)
	}
	return p.Mode == ModeOff || slices.ContainsFunc(p.Clients, network.Overlaps) || slices.ContainsFunc(p.Extra, names)
}

// Validate reports everything that is wrong with the policy, joined into one
// error. A policy with ModeOff needs nothing else.
func (p Policy) Validate() error {
	switch p.Mode {
	case ModeOff:
		return nil
	case ModePorts, ModeHost:
	default:
		return fmt.Errorf("unknown firewall mode %q: use %q, %q or %q", p.Mode, ModePorts, ModeHost, ModeOff)
	}
	var errs []error
	ports := p.Ports.all()
	if len(ports) == 0 {
		errs = append(errs, errors.New("firewall policy has no ports"))
	}
	seen := map[uint16]string{}
	for _, n := range ports {
		if other, ok := seen[n.port]; ok {
			errs = append(errs, fmt.Errorf("port %d is assigned to both %s and %s", n.port, other, n.name))
		}
		seen[n.port] = n.name
	}
	if p.JoinOpen && p.Ports.API == 0 {
		errs = append(errs, errors.New("firewall policy opens the API for joining but has no API port"))
	}
	if len(p.Members) == 0 {
		errs = append(errs, errors.New("firewall policy has no members: it would cut this node off from its cluster"))
	}
	for _, a := range p.Members {
		errs = append(errs, checkAddr("member", a))
	}
	for _, a := range p.Probes {
		errs = append(errs, checkAddr("probe source", a))
	}
	for _, a := range p.Former {
		errs = append(errs, checkAddr("former member", a))
	}
	for _, network := range p.SilentSites {
		errs = append(errs, checkPrefix("network of a site", network))
	}
	for _, c := range p.Clients {
		errs = append(errs, checkPrefix("client network", c))
	}
	errs = append(errs, p.checkSSH(seen), p.checkCustomRules())
	return errors.Join(errs...)
}

func (p Policy) checkSSH(pghaPorts map[uint16]string) error {
	if p.Mode != ModeHost {
		return nil
	}
	var errs []error
	for _, port := range p.SSH {
		if port == 0 {
			errs = append(errs, errors.New("port 0 is out of range for SSH: use 1 to 65535"))
		} else if name, ok := pghaPorts[port]; ok {
			errs = append(errs, fmt.Errorf("port %d is assigned to both %s and SSH", port, name))
		}
	}
	if len(p.SSH) == 0 && len(p.Managers)+len(p.Live) > 0 {
		errs = append(errs, errors.New("firewall policy lists SSH sources but has no SSH port"))
	}
	for _, m := range p.Managers {
		errs = append(errs, checkPrefix("management network", m))
	}
	for _, a := range p.Live {
		errs = append(errs, checkAddr("SSH peer", a))
	}
	if len(p.Live) > 0 && p.LiveFor < time.Millisecond {
		errs = append(errs, fmt.Errorf("firewall policy allows SSH peers for %s: use a millisecond or more", p.LiveFor))
	}
	return errors.Join(errs...)
}

func checkAddr(label string, a netip.Addr) error {
	switch {
	case !a.IsValid():
		return fmt.Errorf("%s address is empty", label)
	case a.Zone() != "":
		return fmt.Errorf("%s address %s has a zone: the firewall cannot match it, use an address without one", label, a)
	case a.IsUnspecified() || a.IsMulticast():
		return fmt.Errorf("%s address %s is not the address of a host", label, a)
	}
	return nil
}

func checkPrefix(label string, c netip.Prefix) error {
	switch {
	case !c.IsValid():
		return fmt.Errorf("%s %q is not a network in CIDR notation", label, c)
	case c.Addr().Is4In6():
		return fmt.Errorf("%s %s is an IPv4 network in IPv6 form: write it as IPv4", label, c)
	case c.Addr().IsMulticast():
		return fmt.Errorf("%s %s is multicast", label, c)
	}
	return nil
}
