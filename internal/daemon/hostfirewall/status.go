package hostfirewall

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/host/firewall"
	"pgha/internal/host/metrics"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

// State inspects this node's firewall. It rescans the host's other firewalls, which the caller may just have changed.
func (f *Firewall) State(ctx context.Context) api.FirewallState {
	f.scanHost(ctx)
	f.pollTrialLogins()
	w := f.n.World()
	f.mu.Lock()
	in := f.collectInput(w)
	s := api.FirewallState{
		Node: f.n.Config.Name, Settings: in.settings, File: f.n.Config.Firewall.Mode,
		SSH: slices.Clone(in.sshPorts), Counters: []api.FirewallCount{},
		Written: map[string]uint64{}, Returned: f.lastRollback, InSync: f.table == nil,
	}
	for reason, count := range f.writeCounts {
		s.Written[reason] = count
	}
	for _, o := range f.otherFirewalls {
		s.Others = append(s.Others, api.OtherFirewall{
			Name: o.Name, What: o.Description, Blocks: o.BlockedPorts, BlocksHeartbeat: o.BlocksHeartbeat, Advice: o.Advice,
		})
	}
	if t := f.trial; t != nil {
		s.Trial = &api.FirewallTrialState{ID: t.ID, Actor: t.Actor, What: t.What,
			Left: max(0, t.remaining(bootTimeNow())), Here: t.Here, LoggedIn: f.sawNewLogin}
	}
	p, err := buildPolicy(in)
	if f.applied != nil {
		p = *f.applied
	}
	f.mu.Unlock()
	if err != nil {
		s.Problems = append(s.Problems, err.Error())
	}
	s.Rules = describeRules(p)
	if r, err := firewall.Compile(p); err == nil {
		s.Ruleset = r.String()
	} else {
		s.Problems = append(s.Problems, api.OneLine(err.Error()))
	}
	s.Problems = append(s.Problems,
		f.n.ProblemsOf(api.CodeFirewall, api.CodeFirewallWatch, api.CodeFirewallDrift, api.CodeOtherFirewall, api.CodeSSH)...)
	if f.table == nil {
		return s
	}
	s.InSync, err = f.table.InSync(ctx)
	if err != nil {
		s.Problems = append(s.Problems, err.Error())
	}
	s.Counters, err = f.counters(ctx)
	if err != nil {
		s.Problems = append(s.Problems, err.Error())
	}
	return s
}

func (f *Firewall) counters(ctx context.Context) ([]api.FirewallCount, error) {
	counters, err := f.table.Counters(ctx)
	out := []api.FirewallCount{}
	for _, name := range slices.Sorted(maps.Keys(counters)) {
		out = append(out, api.FirewallCount{Rule: name, Packets: counters[name].Packets, Bytes: counters[name].Bytes})
	}
	return out, err
}

// CollectMetrics sets the firewall metrics.
func (f *Firewall) CollectMetrics(ctx context.Context, a *metrics.Recorder) error {
	f.mu.Lock()
	a.SetBool("pgha_firewall_pending_confirm", f.trial != nil && f.trial.Here)
	for reason, count := range f.writeCounts {
		a.Set("pgha_firewall_reapplied_total", float64(count), reason)
	}
	f.mu.Unlock()
	if f.table == nil {
		a.SetBool("pgha_firewall_in_sync", true)
		return nil
	}
	counters, err := f.table.Counters(ctx)
	if err != nil {
		return err
	}
	for rule, c := range counters {
		a.Set("pgha_firewall_packets_total", float64(c.Packets), rule)
		a.Set("pgha_firewall_bytes_total", float64(c.Bytes), rule)
	}
	inSync, err := f.table.InSync(ctx)
	if err == nil {
		a.SetBool("pgha_firewall_in_sync", inSync)
	}
	return err
}

// Conditions reports a firewall change that waits for confirmation on this node.
func (f *Firewall) Conditions() api.Conditions {
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.trial
	if t == nil || !t.Here {
		return nil
	}
	left := max(0, t.remaining(bootTimeNow())).Round(time.Second)
	message := fmt.Sprintf("firewall: a change by %s is rolled back in %s unless it is confirmed", t.Actor, left)
	return api.Conditions{api.CodeFirewallUnconfirmed.New(message, "pgha firewall confirm")}
}

// describeRules returns a readable summary of p.
func describeRules(p firewall.Policy) []string {
	if p.Mode == config.FirewallOff {
		return []string{"all traffic is allowed: the firewall is off"}
	}
	var out []string
	add := func(ports []uint16, sources, label string) {
		if len(ports) > 0 && sources != "" {
			out = append(out, fmt.Sprintf("%s: %s to %s", label, sources, formatPorts(ports)))
		}
	}
	add(p.Ports.Numbers(), strings.Join(config.Strings(p.Members), ", "), "members")
	add(p.Ports.Client(), strings.Join(config.Strings(p.Clients), ", "), "clients")
	add(p.Ports.Probe(), strings.Join(config.Strings(p.Probes), ", "), "load balancer's probes")
	add([]uint16{p.Ports.API}, strings.Join(config.Strings(p.Former), ", "), "former members")
	add([]uint16{p.Ports.API}, strings.Join(config.Strings(p.SilentSites), ", "), "new nodes of a site that does not answer")
	if p.JoinOpen {
		add([]uint16{p.Ports.API}, "everybody, at a limited rate", "joining, while a token is valid")
	}
	if p.Mode == config.FirewallHost {
		sources := "everybody"
		if len(p.Managers) > 0 {
			sources = strings.Join(config.Strings(p.Managers), ", ")
		}
		add(p.SSH, sources, "SSH")
		add(p.SSH, strings.Join(config.Strings(p.Live), ", "),
			fmt.Sprintf("SSH, for %s since the change, because they were logged in", p.LiveFor))
	}
	for _, e := range p.Extra {
		out = append(out, "your rule: "+e.String())
	}
	if p.Mode == config.FirewallHost {
		return append(out, "replies to this host's own connections, ping, neighbour discovery and DHCP are allowed", "everything else is dropped")
	}
	return append(out, "all other traffic to pgha's ports is blocked; the host's other ports are not filtered")
}

// fetchStates returns the firewall state of each reachable node.
func (f *Firewall) fetchStates(ctx context.Context) map[string]api.FirewallState {
	out := map[string]api.FirewallState{}
	for name, a := range stateTask.RunOnAll(ctx, f.n, node.None{}) {
		if a.Err == nil {
			out[name] = a.Value
		}
	}
	return out
}

func (f *Firewall) clusterView(ctx context.Context) api.FirewallView {
	v := api.FirewallView{Nodes: []api.FirewallState{}}
	states := f.fetchStates(ctx)
	for _, name := range node.MemberNames(f.n.World().Members) {
		if s, ok := states[name]; ok {
			v.Nodes = append(v.Nodes, s)
		} else {
			v.Silent = append(v.Silent, name)
		}
	}
	if len(v.Nodes)+len(v.Silent) == 0 { // the member list is not known yet
		v.Nodes = append(v.Nodes, f.State(ctx))
	}
	return v
}
