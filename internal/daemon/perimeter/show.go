package perimeter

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

// State looks at this node's firewall, and at what else filters on the host now: whoever asks
// may just have changed that.
func (f *Firewall) State(ctx context.Context) api.FirewallState {
	f.survey(ctx)
	f.watchLogins()
	w := f.n.World()
	f.mu.Lock()
	in := f.input(w)
	s := api.FirewallState{
		Node: f.n.Config.Name, Settings: in.own, File: f.n.Config.Firewall.Mode, SSH: slices.Clone(in.ssh), Counters: []api.FirewallCount{},
		Written: map[string]uint64{}, Returned: f.returned, InSync: f.table == nil,
	}
	for why, times := range f.written {
		s.Written[why] = times
	}
	for _, o := range f.others {
		s.Others = append(s.Others, api.OtherFirewall{Name: o.Name, What: o.What, Blocks: o.Blocks, Advice: o.Advice})
	}
	if t := f.trial; t != nil {
		s.Trial = &api.FirewallTrialState{ID: t.ID, Actor: t.Actor, What: t.What, Left: max(0, t.left(sinceBoot())), Here: t.Here, LoggedIn: f.cameAnew}
	}
	p, err := policyOf(in)
	if f.applied != nil {
		p = *f.applied
	}
	f.mu.Unlock()
	if err != nil {
		s.Problems = append(s.Problems, err.Error())
	}
	s.Rules = ruleWords(p)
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
	if s.InSync, err = f.table.InSync(ctx); err != nil {
		s.Problems = append(s.Problems, err.Error())
	}
	if s.Counters, err = f.counters(ctx); err != nil {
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

// Measure gives the metrics of the firewall.
func (f *Firewall) Measure(ctx context.Context, a *metrics.Answer) error {
	f.mu.Lock()
	a.Is("pgha_firewall_pending_confirm", f.trial != nil && f.trial.Here)
	for why, times := range f.written {
		a.Set("pgha_firewall_reapplied_total", float64(times), why)
	}
	f.mu.Unlock()
	if f.table == nil {
		a.Is("pgha_firewall_in_sync", true)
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
	same, err := f.table.InSync(ctx)
	if err == nil {
		a.Is("pgha_firewall_in_sync", same)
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
	left := max(0, t.left(sinceBoot())).Round(time.Second)
	message := fmt.Sprintf("firewall: a change by %s is taken back in %s unless it is confirmed", t.Actor, left)
	return api.Conditions{api.CodeFirewallUnconfirmed.New(message, "pgha firewall confirm")}
}

// ruleWords tells who may reach what.
func ruleWords(p firewall.Policy) []string {
	if p.Mode == config.FirewallOff {
		return []string{"everything is let in: the firewall is off"}
	}
	var out []string
	add := func(ports []uint16, who, what string) {
		if len(ports) > 0 && who != "" {
			out = append(out, fmt.Sprintf("%s: %s to %s", what, who, portsText(ports)))
		}
	}
	add(p.Ports.Numbers(), strings.Join(config.Texts(p.Members), ", "), "members")
	add(p.Ports.Client(), strings.Join(config.Texts(p.Clients), ", "), "clients")
	add(p.Ports.Probe(), strings.Join(config.Texts(p.Probes), ", "), "load balancer's probes")
	add([]uint16{p.Ports.API}, strings.Join(config.Texts(p.Former), ", "), "former members")
	if p.JoinOpen {
		add([]uint16{p.Ports.API}, "everybody, at a limited rate", "joining, while a token is valid")
	}
	if p.Mode == config.FirewallHost {
		who := "everybody"
		if len(p.Managers) > 0 {
			who = strings.Join(config.Texts(p.Managers), ", ")
		}
		add(p.SSH, who, "SSH")
		add(p.SSH, strings.Join(config.Texts(p.Live), ", "), fmt.Sprintf("SSH, for %s since the change, because they were logged in", p.LiveFor))
	}
	for _, e := range p.Extra {
		out = append(out, "your rule: "+e.String())
	}
	if p.Mode == config.FirewallHost {
		return append(out, "answers to this host's own connections, ping, neighbours and DHCP are let in", "everything else is dropped")
	}
	return append(out, "everybody else is kept from pgha's ports; other ports of the host are left alone")
}

// states asks all nodes; who does not answer is not in the map.
func (f *Firewall) states(ctx context.Context) map[string]api.FirewallState {
	out := map[string]api.FirewallState{}
	for name, a := range stateTask.RunOnAll(ctx, f.n, node.None{}) {
		if a.Err == nil {
			out[name] = a.Value
		}
	}
	return out
}

func (f *Firewall) view(ctx context.Context) api.FirewallView {
	v := api.FirewallView{Nodes: []api.FirewallState{}}
	states := f.states(ctx)
	for _, name := range node.MemberNames(f.n.World().Members) {
		if s, ok := states[name]; ok {
			v.Nodes = append(v.Nodes, s)
		} else {
			v.Silent = append(v.Silent, name)
		}
	}
	if len(v.Nodes)+len(v.Silent) == 0 { // the roster is not known yet
		v.Nodes = append(v.Nodes, f.State(ctx))
	}
	return v
}
