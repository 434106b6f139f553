package perimeter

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

// input is all that a node's policy follows from.
type input struct {
	role    cluster.NodeRole
	address netip.Addr
	ports   cluster.Ports
	world   node.World
	initial map[string]string // peer URLs that the cluster named when this node came
	former  []netip.Addr      // of former members
	own     cluster.Firewall  // the settings that hold on this node
	ssh     []uint16
	live    []netip.Addr
}

// input gathers it. f.mu is held.
func (f *Firewall) input(w node.World) input {
	parts := config.FirewallsOf(w.Settings)
	if t := f.trial; t != nil && t.Here {
		parts = t.Next
	}
	in := input{
		role: f.n.Config.Role, address: f.n.Config.Address, ports: f.n.Config.Ports, world: w,
		initial: f.n.State.InitialCluster, former: formerAddrs(w, f.former()),
		own: parts.Of(f.n.Config.Name, f.n.Config.Firewall.Mode), ssh: f.ssh,
	}
	if time.Now().Before(f.liveUntil) {
		in.live = f.live
	}
	return in
}

// Azure's load balancer probes the back ends of IPv4 rules from the one and those of IPv6
// rules from the other address.
var azureProbe, azureProbe6 = netip.MustParseAddr("168.63.129.16"), netip.MustParseAddr("fe80::1234:5678:9abc")

func probesFrom(set []netip.Addr) []netip.Addr {
	if slices.Contains(set, azureProbe) && !slices.Contains(set, azureProbe6) {
		return append(slices.Clone(set), azureProbe6)
	}
	return set
}

// guarded returns a node's configured ports in the firewall's form.
func guarded(p cluster.Ports) firewall.Ports {
	return firewall.Ports{
		Postgres: p.Postgres, ReadWrite: p.ReadWrite, ReadOnly: p.ReadOnly, Patroni: p.Patroni,
		EtcdClient: p.EtcdClient, EtcdPeer: p.EtcdPeer, Stats: p.Stats, Health: p.Health, API: p.API,
	}
}

// policyOf says who may reach what on a node. Rules that cannot be read are
// left out of it, and are the error.
func policyOf(in input) (firewall.Policy, error) {
	s := in.world.Settings
	for _, port := range in.ports.All() {
		if in.role == cluster.RoleWitness && !port.Witness {
			*port.Number = 0 // what listens there is the host's own
		}
	}
	p := firewall.Policy{
		Mode: in.own.Mode, Ports: guarded(in.ports),
		Clients: s.ClientNets, Probes: probesFrom(s.ProbeAddrs), JoinOpen: in.world.JoinOpen, Former: in.former,
		Log: in.own.Log != "off",
	}
	// A node that joined later may use the number for another purpose.
	if in.role == cluster.RoleData && !in.ports.Has(s.DirectPort) && !slices.Contains(in.ssh, s.DirectPort) {
		p.Ports.Direct = s.DirectPort
	}
	for _, m := range in.world.Members {
		p.Members = append(p.Members, m.Addr)
	}
	if len(in.world.Members) == 0 { // first start: the roster is not readable yet
		p.Members = append(p.Members, in.address)
		for _, u := range in.initial {
			if a, err := peerAddr(u); err == nil && a != in.address {
				p.Members = append(p.Members, a)
			}
		}
	}
	if p.Mode == config.FirewallHost {
		p.SSH, p.Managers = in.ssh, in.own.Managers
		if len(in.live) > 0 {
			p.Live, p.LiveFor = in.live, liveFor
		}
	}
	var errs []error
	for _, text := range in.own.Rules {
		e, err := firewall.ParseExtra(text)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		p.Extra = append(p.Extra, e)
	}
	return p, errors.Join(errs...)
}

// formerAddrs are the addresses of former members, and of others that must be
// told something, that no member has now.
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

// peerAddr is where a member of etcd is reached.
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

// withFitRules leaves those of the operator's rules out of a policy with which it is
// not valid, and no others, and tells of them: they were right when they were set,
// but a member may have come since.
func withFitRules(p firewall.Policy) (firewall.Policy, error) {
	if p.Validate() == nil {
		return p, nil
	}
	fit := p
	fit.Extra = nil
	if fit.Validate() != nil {
		return p, nil // it is not for the rules
	}
	var errs []error
	for _, e := range p.Extra {
		with := fit
		with.Extra = append(slices.Clone(fit.Extra), e)
		if err := with.Validate(); err != nil {
			errs = append(errs, fmt.Errorf("the firewall stands without your rule %q: %w", e, err))
			continue
		}
		fit = with
	}
	return fit, errors.Join(errs...)
}
