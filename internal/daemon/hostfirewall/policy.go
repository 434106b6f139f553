package hostfirewall

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

// policyInput is the input of buildPolicy.
type policyInput struct {
	role           cluster.NodeRole
	address        netip.Addr
	ports          cluster.Ports
	world          node.World
	initialCluster map[string]string // peer URLs received when this node joined
	former         []netip.Addr      // of former members
	silentSites    []netip.Prefix
	settings       cluster.Firewall // effective on this node
	sshPorts       []uint16
	graceAddrs     []netip.Addr
	hasUFWRule     bool
}

// collectInput must be called with f.mu held.
func (f *Firewall) collectInput(w node.World) policyInput {
	settings := config.FirewallsOf(w.Settings)
	if t := f.trial; t != nil && t.Here {
		settings = t.Next
	}
	in := policyInput{
		role: f.n.Config.Role, address: f.n.Config.Address, ports: f.n.Config.Ports, world: w,
		initialCluster: f.n.State.InitialCluster, former: formerAddrs(w, f.former()),
		settings: settings.ForNode(f.n.Config.Name, f.n.Config.Firewall.Mode), sshPorts: f.sshPorts, hasUFWRule: f.hasUFWRule.Load(),
	}
	in.silentSites = w.SilentSiteNetworks(f.n.Config.Name, f.n.Peers.RecentReports())
	if time.Now().Before(f.graceUntil) {
		in.graceAddrs = f.graceAddrs
	}
	return in
}

// The source addresses of Azure's load balancer probes, for IPv4 and IPv6 rules.
var azureProbe, azureProbe6 = netip.MustParseAddr("168.63.129.16"), netip.MustParseAddr("fe80::1234:5678:9abc")

func probeAddrs(set []netip.Addr) []netip.Addr {
	if slices.Contains(set, azureProbe) && !slices.Contains(set, azureProbe6) {
		return append(slices.Clone(set), azureProbe6)
	}
	return set
}

// firewallPorts converts a node's configured ports to the firewall's type.
func firewallPorts(p cluster.Ports) firewall.Ports {
	return firewall.Ports{
		Postgres: p.Postgres, ReadWrite: p.ReadWrite, ReadOnly: p.ReadOnly, Patroni: p.Patroni,
		EtcdClient: p.EtcdClient, EtcdPeer: p.EtcdPeer, Stats: p.Stats, Health: p.Health, API: p.API,
	}
}

// buildPolicy returns a node's firewall policy. Rules that cannot be parsed are skipped and returned as the error.
func buildPolicy(in policyInput) (firewall.Policy, error) {
	s := in.world.Settings
	for _, port := range in.ports.All() {
		if in.role == cluster.RoleWitness && !port.Witness {
			*port.Number = 0 // any listener on this port is not pgha's
		}
	}
	p := firewall.Policy{
		Mode: in.settings.Mode, Ports: firewallPorts(in.ports),
		Clients: s.ClientNets, Probes: probeAddrs(s.ProbeAddrs), JoinOpen: in.world.JoinOpen, Former: in.former,
		Log: in.settings.Log != "off", Mark: in.hasUFWRule, SilentSites: in.silentSites,
	}
	// A node that joined later may use the number for another purpose.
	if in.role == cluster.RoleData && !in.ports.Has(s.DirectPort) && !slices.Contains(in.sshPorts, s.DirectPort) {
		p.Ports.Direct = s.DirectPort
	}
	p.Members = memberAddrs(in.world, in.address, in.initialCluster)
	if p.Mode == config.FirewallHost {
		p.SSH, p.Managers = in.sshPorts, in.settings.Managers
		if len(in.graceAddrs) > 0 {
			p.Live, p.LiveFor = in.graceAddrs, sshGracePeriod
		}
	}
	var errs []error
	for _, text := range in.settings.Rules {
		e, err := firewall.ParseCustomRule(text)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		p.Extra = append(p.Extra, e)
	}
	return p, errors.Join(errs...)
}

// memberAddrs returns the addresses of all members, including own.
func memberAddrs(w node.World, own netip.Addr, initialCluster map[string]string) (out []netip.Addr) {
	for _, m := range w.Members {
		out = append(out, m.Addr)
	}
	if len(w.Members) == 0 { // first start: the member list is not readable yet
		out = append(out, own)
		for _, u := range initialCluster {
			if a, err := peerAddr(u); err == nil && a != own {
				out = append(out, a)
			}
		}
	}
	return out
}

// formerAddrs returns the addresses of former members, plus others, without the addresses of current members.
func formerAddrs(w node.World, others []netip.Addr) []netip.Addr {
	out := slices.Clone(others)
	for _, f := range w.Former {
		out = append(out, f.Addr)
	}
	out = slices.DeleteFunc(out, func(a netip.Addr) bool {
		return slices.ContainsFunc(w.Members, func(m cluster.Member) bool { return m.Addr == a })
	})
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// peerAddr returns the address in an etcd peer URL.
func peerAddr(url string) (netip.Addr, error) {
	const scheme = "https://"
	if len(url) < len(scheme) || url[:len(scheme)] != scheme {
		return netip.Addr{}, fmt.Errorf("parse peer URL %q: no https", url)
	}
	ap, err := netip.ParseAddrPort(url[len(scheme):])
	if err != nil {
		return netip.Addr{}, fmt.Errorf("parse peer URL: %w", err)
	}
	return ap.Addr(), nil
}

// dropInvalidRules removes exactly the operator's rules that make p invalid, and returns them as the error. They were valid when
// set, but a member may have joined since.
func dropInvalidRules(p firewall.Policy) (firewall.Policy, error) {
	if p.Validate() == nil {
		return p, nil
	}
	valid := p
	valid.Extra = nil
	if valid.Validate() != nil {
		return p, nil // the rules are not the cause
	}
	var errs []error
	for _, e := range p.Extra {
		candidate := valid
		candidate.Extra = append(slices.Clone(valid.Extra), e)
		if err := candidate.Validate(); err != nil {
			errs = append(errs, fmt.Errorf("the firewall is active without your rule %q: %w", e, err))
			continue
		}
		valid = candidate
	}
	return valid, errors.Join(errs...)
}
