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
	// ModePorts closes pgha's own ports to everyone but those named.
	ModePorts = "ports"
	// ModeHost closes those and everything else inbound but SSH, what IP itself
	// needs, and what Extra opens.
	ModeHost = "host"
	// ModeOff leaves no table in the kernel.
	ModeOff = "off"
)

const (
	// LogPrefix begins what the kernel logs of dropped packets.
	LogPrefix = "pgha-drop "
	// LogRate is how many dropped packets a second are logged at most.
	LogRate = 5
)

// Ports are the TCP ports that the policy guards. Zero means that this node
// does not use the port (a witness has no PostgreSQL): it is left alone, as any
// other port of the host. The fields stand in the order of the rules.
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

// named is a port with its name in texts and counters.
type named struct {
	name string
	port uint16
}

// all lists the ports in use, in the order of the rules.
func (p Ports) all() []named {
	var used []named
	for field, port := range reflect.ValueOf(p).Fields() {
		if n := port.Uint(); n != 0 {
			used = append(used, named{strings.ToLower(field.Name), uint16(n)})
		}
	}
	return used
}

// Numbers are the ports in use, which members reach.
func (p Ports) Numbers() []uint16 {
	var out []uint16
	for _, n := range p.all() {
		out = append(out, n.port)
	}
	return out
}

// Client are those of them that clients reach.
func (p Ports) Client() []uint16 {
	return used(p.ReadWrite, p.ReadOnly, p.Direct, p.Stats, p.Health, p.API)
}

// Probe are those that a load balancer's probes reach.
func (p Ports) Probe() []uint16 { return used(p.ReadWrite, p.ReadOnly, p.Direct, p.Health) }

func used(ports ...uint16) []uint16 {
	return slices.DeleteFunc(ports, func(p uint16) bool { return p == 0 })
}

// Policy says who may reach which port.
type Policy struct {
	// Mode is ModePorts, ModeHost or ModeOff.
	Mode string
	// Ports are the ports to guard.
	Ports Ports
	// Members holds the address of every member of the cluster, this one and
	// the witness included. They may reach every port.
	Members []netip.Addr
	// Clients may reach ReadWrite, ReadOnly, Direct, Stats, Health and API. Empty means
	// nobody, not everybody.
	Clients []netip.Prefix
	// Probes are the sources of a load balancer's health probes. They may reach
	// Health, ReadWrite, ReadOnly and Direct.
	Probes []netip.Addr
	// Former holds the addresses of former members. They may reach API, where they
	// are told that they are members no more.
	Former []netip.Addr
	// JoinOpen opens API to everyone, with new connections limited in rate, from
	// each source and in total, so that a host which is no member yet can join.
	JoinOpen bool

	// SSH are the ports of sshd, open to Managers (ModeHost alone).
	SSH []uint16
	// Managers are the networks from where SSH is let in; empty means from
	// everywhere (ModeHost alone).
	Managers []netip.Prefix
	// Live are the peers of SSH sessions in use. They may reach SSH for LiveFor
	// from the Apply that named them first, whatever Managers says; the kernel
	// itself ends it (ModeHost alone).
	Live []netip.Addr
	// LiveFor is how long Live holds; at least a millisecond where Live is not empty.
	LiveFor time.Duration
	// Extra are the operator's own rules. The first that matches a packet decides;
	// none of them keeps a member from pgha's ports.
	Extra []Extra
	// Log writes dropped packets to the kernel's log, with LogPrefix, at most
	// LogRate of them a second.
	Log bool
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
		errs = append(errs, errors.New("firewall policy names no port"))
	}
	seen := map[uint16]string{}
	for _, n := range ports {
		if other, ok := seen[n.port]; ok {
			errs = append(errs, fmt.Errorf("port %d is given to both %s and %s", n.port, other, n.name))
		}
		seen[n.port] = n.name
	}
	if p.JoinOpen && p.Ports.API == 0 {
		errs = append(errs, errors.New("firewall policy opens the API for joining but names no API port"))
	}
	if len(p.Members) == 0 {
		errs = append(errs, errors.New("firewall policy names no member: it would cut this node off from its cluster"))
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
	for _, c := range p.Clients {
		errs = append(errs, checkPrefix("client network", c))
	}
	errs = append(errs, p.checkSSH(seen), p.checkExtra())
	return errors.Join(errs...)
}

// checkSSH reports what is wrong with the part of the policy that is about SSH.
func (p Policy) checkSSH(ours map[uint16]string) error {
	if p.Mode != ModeHost {
		return nil
	}
	var errs []error
	for _, port := range p.SSH {
		if port == 0 {
			errs = append(errs, errors.New("port 0 is out of range for SSH: use 1 to 65535"))
		} else if name, ok := ours[port]; ok {
			errs = append(errs, fmt.Errorf("port %d is given to both %s and SSH", port, name))
		}
	}
	if len(p.SSH) == 0 && len(p.Managers)+len(p.Live) > 0 {
		errs = append(errs, errors.New("firewall policy says who may come in by SSH but names no port of SSH"))
	}
	for _, m := range p.Managers {
		errs = append(errs, checkPrefix("managers' network", m))
	}
	for _, a := range p.Live {
		errs = append(errs, checkAddr("SSH peer", a))
	}
	if len(p.Live) > 0 && p.LiveFor < time.Millisecond {
		errs = append(errs, fmt.Errorf("firewall policy lets SSH peers in for %s: use a millisecond or more", p.LiveFor))
	}
	return errors.Join(errs...)
}

func checkAddr(what string, a netip.Addr) error {
	switch {
	case !a.IsValid():
		return fmt.Errorf("%s address is empty", what)
	case a.Zone() != "":
		return fmt.Errorf("%s address %s has a zone: the firewall cannot match it, use an address without one", what, a)
	case a.IsUnspecified() || a.IsMulticast():
		return fmt.Errorf("%s address %s is not the address of a host", what, a)
	}
	return nil
}

func checkPrefix(what string, c netip.Prefix) error {
	switch {
	case !c.IsValid():
		return fmt.Errorf("%s %q is not a network in CIDR notation", what, c)
	case c.Addr().Is4In6():
		return fmt.Errorf("%s %s is an IPv4 network in IPv6 form: write it as IPv4", what, c)
	case c.Addr().IsMulticast():
		return fmt.Errorf("%s %s is multicast", what, c)
	}
	return nil
}
