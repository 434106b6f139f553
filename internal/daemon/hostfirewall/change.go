package hostfirewall

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/base/poll"
	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
)

const (
	minConfirmWithin = 10 * time.Second
	maxConfirmWithin = time.Hour

	requestTimeout = 5 * time.Second
	// applyTimeout is how long the nodes get to apply new firewall settings.
	applyTimeout = time.Minute
)

// changePlan is a plan together with the settings that it was computed from.
type changePlan struct {
	api.FirewallPlan
	rev          int64
	before, next cluster.Settings
}

// checkRequest asks a node to evaluate a change.
type checkRequest struct {
	Next    config.Firewalls `json:"next"`
	Node    string           `json:"node,omitempty"` // the target; "" for all nodes
	Session string           `json:"-"`              // the operator's SSH session; local node only
	Force   bool             `json:"force,omitempty"`
}

// settingsChanges converts a request to changes of the settings.
func settingsChanges(r api.FirewallRequest, current cluster.Firewall) ([]config.Change, error) {
	var out []config.Change
	if r.Mode != "" {
		out = append(out, config.Change{Key: config.KeyFirewallMode, Value: r.Mode})
	}
	if r.Log != "" {
		out = append(out, config.Change{Key: config.KeyFirewallLog, Value: r.Log})
	}
	if r.Managers != nil {
		op := config.ChangeSet
		if len(r.Managers) == 0 {
			op = config.ChangeUnset
		}
		out = append(out, config.Change{Key: config.KeyFirewallManagers, Value: strings.Join(r.Managers, ","), Op: op})
	}
	rules, err := rulesAfter(r, current.Rules)
	if err != nil {
		return nil, err
	}
	if !slices.Equal(rules, current.Rules) {
		op := config.ChangeSet
		if len(rules) == 0 {
			op = config.ChangeUnset
		}
		out = append(out, config.Change{Key: config.KeyFirewallRules, Value: strings.Join(rules, ";"), Op: op})
	}
	if len(out) == 0 && len(r.Allow)+len(r.Deny)+len(r.Remove) == 0 {
		return nil, errors.New("no change requested: specify a mode, managers or a rule")
	}
	return out, nil
}

// rulesAfter returns the operator's rules after a request. New deny rules go first, so that no earlier rule overrides them.
func rulesAfter(r api.FirewallRequest, existing []string) ([]string, error) {
	out := slices.Clone(existing)
	parse := func(action, text string) (string, error) {
		if strings.Contains(text, ";") {
			return "", fmt.Errorf("rule %q contains a semicolon: remove it", text)
		}
		if first, _, _ := strings.Cut(strings.TrimSpace(text), " "); first != firewall.ActionAllow && first != firewall.ActionDeny {
			text = action + " " + text
		} else if first != action {
			return "", fmt.Errorf("rule %q begins with %s, but was given as a rule to %s", text, first, action)
		}
		return config.CanonicalRule(text)
	}
	for _, text := range r.Remove {
		first, _, _ := strings.Cut(strings.TrimSpace(text), " ")
		rule, err := parse(first, text)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(out, func(h string) bool { return sameRule(h, rule) })
		if i < 0 {
			return nil, fmt.Errorf("there is no rule %q%s: see pgha firewall show", rule, noRulesHint(existing))
		}
		out = slices.Delete(out, i, i+1)
	}
	for _, text := range r.Allow {
		rule, err := parse(firewall.ActionAllow, text)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(out, rule) {
			out = append(out, rule)
		}
	}
	for _, text := range slices.Backward(r.Deny) {
		rule, err := parse(firewall.ActionDeny, text)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(out, rule) {
			out = slices.Insert(out, 0, rule)
		}
	}
	return out, nil
}

// sameRule compares rules without their comments.
func sameRule(a, b string) bool {
	a, _, _ = strings.Cut(a, " #")
	b, _, _ = strings.Cut(b, " #")
	return a == b
}

func noRulesHint(rules []string) string {
	if len(rules) == 0 {
		return " (there is none)"
	}
	return ""
}

// buildPlan computes the changes of a request and has every node evaluate them.
func (f *Firewall) buildPlan(ctx context.Context, req api.FirewallRequest) (*changePlan, error) {
	store, err := f.n.Store()
	if err != nil {
		return nil, err
	}
	if req.Within == 0 {
		req.Within = api.ConfirmWithin
	}
	if req.Within < minConfirmWithin || req.Within > maxConfirmWithin {
		return nil, cluster.Errorf(cluster.CodeBadRequest, "--confirm-within is %s: give from %s to %s",
			req.Within, minConfirmWithin, maxConfirmWithin)
	}
	if req.Node != "" && !slices.Contains(node.MemberNames(f.n.World().Members), req.Node) {
		return nil, node.UnknownNodeError(req.Node, node.MemberNames(f.n.World().Members))
	}
	p := &changePlan{FirewallPlan: api.FirewallPlan{Diff: []config.Diff{}}}
	p.before, p.rev, err = store.Settings(ctx)
	if err != nil {
		return nil, err
	}
	current := p.before.Firewall
	if req.Node != "" {
		current = p.before.Nodes[req.Node].Firewall
	}
	changes, err := settingsChanges(req, current)
	if err != nil {
		return nil, config.BadRequest(err)
	}
	p.next, err = config.Apply(p.before, req.Node, changes)
	if err != nil {
		return nil, err
	}
	if err := p.next.Validate(); err != nil {
		return nil, config.BadRequest(err)
	}
	p.Diff = config.Compare(p.before, p.next)
	return p, f.collectVerdicts(ctx, p, req)
}

// collectVerdicts has every node evaluate p, and adds the results to it.
func (f *Firewall) collectVerdicts(ctx context.Context, p *changePlan, req api.FirewallRequest) error {
	answers := checkTask.RunOnAll(ctx, f.n,
		checkRequest{Next: config.FirewallsOf(p.next), Node: req.Node, Session: req.Session, Force: req.Force})
	for _, name := range node.MemberNames(f.n.World().Members) {
		a := answers[name]
		if a.Err != nil {
			p.Silent = append(p.Silent, name)
			continue
		}
		if a.Value.Refusal != nil {
			return a.Value.Refusal
		}
		p.Try = p.Try || a.Value.Action == api.FirewallTry
		p.Nodes = append(p.Nodes, a.Value)
	}
	if p.Try && len(p.Silent) > 0 && !req.Force && (req.Node == "" || slices.Contains(p.Silent, req.Node)) {
		return cluster.Errorf(cluster.CodeConflict, "%s does not answer and cannot test the change: bring it back first, "+
			"name another node with --node, or use --force (it then applies the new rules untested when it is back)",
			strings.Join(p.Silent, " and "))
	}
	return nil
}

// evaluateChange returns this node's verdict on a change.
func (f *Firewall) evaluateChange(ctx context.Context, c checkRequest) (api.FirewallVerdict, error) {
	v := api.FirewallVerdict{Node: f.n.Config.Name}
	f.refreshSSHPorts(ctx)
	sockets, err := host.Sockets()
	if err != nil {
		return v, err
	}
	datagrams, err := host.UDPSockets()
	if err != nil {
		return v, err
	}
	w := f.n.World()
	f.mu.Lock()
	in := f.collectInput(w)
	o := observation{
		node: f.n.Config.Name, fileMode: f.n.Config.Firewall.Mode, targeted: c.Node == f.n.Config.Name, members: w.Members,
		etcdPeers: remoteAddrs(sockets, []uint16{f.n.Config.Ports.EtcdPeer}), sshPeers: remoteAddrs(sockets, f.sshPorts),
		listening: append(listeningPorts(firewall.ProtoUDP, datagrams), listeningPorts(firewall.ProtoTCP, sockets)...),
		session:   c.Session, trial: f.trial, at: bootTimeNow(), sshFound: f.sshFound, force: c.Force,
	}
	f.mu.Unlock()
	o.old = config.FirewallsOf(w.Settings).ForNode(f.n.Config.Name, f.n.Config.Firewall.Mode)
	o.next = c.Next.ForNode(f.n.Config.Name, f.n.Config.Firewall.Mode)
	in.settings = o.old
	o.oldPolicy, _ = buildPolicy(in) // errors were reported when it was set
	in.settings = o.next
	o.newPolicy, o.rulesErr = buildPolicy(in)
	o.oldPolicy, o.newPolicy = withoutSSHGrace(o.oldPolicy), withoutSSHGrace(o.newPolicy)
	action, notes, err := decideChange(o)
	v.Action, v.Notes = action, notes
	if err != nil {
		if !errors.As(err, &v.Refusal) {
			return v, err
		}
		return v, nil
	}
	if action != api.FirewallNone {
		v.Rules = firewall.Diff(o.oldPolicy, o.newPolicy)
	}
	return v, nil
}

// runChange changes the firewall settings: at once if there is no risk of a lockout, otherwise as a trial.
func (f *Firewall) runChange(ctx context.Context, _ *node.Node, o *ops.Run, req api.FirewallRequest) (r api.FirewallResult, err error) {
	p, err := f.buildPlan(ctx, req)
	if err != nil {
		return r, err
	}
	r = api.FirewallResult{FirewallPlan: p.FirewallPlan}
	if len(p.Diff) == 0 {
		o.Report("the firewall already has these settings")
		return r, nil
	}
	for _, d := range p.Diff {
		o.Report("%s", d)
	}
	printNotes(o, p.Nodes)
	if p.Try {
		if len(p.Silent) > 0 {
			o.Report("%s does not answer, and applies the change when it is back", strings.Join(p.Silent, " and "))
		}
		err = f.startTrial(ctx, o, req, p, &r)
	} else {
		r.Change, err = f.commitSettings(ctx, o, p.before, p.next, p.rev)
	}
	return r, err
}

func printNotes(o *ops.Run, nodes []api.FirewallVerdict) {
	for _, v := range nodes {
		for _, note := range v.Notes {
			o.Report("%s: note: %s", v.Node, note)
		}
	}
}

// commitSettings stores the new settings and waits until the nodes apply them.
func (f *Firewall) commitSettings(ctx context.Context, o *ops.Run, before, next cluster.Settings, rev int64) (int64, error) {
	summary := config.FormatDiffs(config.Compare(before, next))
	store, err := f.n.Store()
	if err != nil {
		return 0, err
	}
	change, _, err := store.ChangeSettings(ctx, before, next, rev, cluster.SettingsChange{Actor: o.Actor(), What: summary})
	if err != nil {
		return 0, err
	}
	o.IfAborted("change %d of the settings is stored, and the nodes apply it automatically", change.ID)
	f.n.Event(api.EventConfig, "", o.Actor(), "change %d of the settings: %s", change.ID, strings.Join(summary, "; "))
	f.n.Wake()
	return change.ID, f.waitUntilApplied(ctx, o, config.FirewallsOf(next))
}

// waitUntilApplied waits until every reachable node enforces want.
func (f *Firewall) waitUntilApplied(ctx context.Context, o *ops.Run, want config.Firewalls) error {
	deadline := time.Now().Add(applyTimeout)
	return poll.Report(ctx, o, 200*time.Millisecond, "wait until the firewalls follow", func(ctx context.Context) (string, bool, error) {
		var pending, done, unreachable []string
		v, recent := f.clusterView(ctx), f.n.Peers.RecentReports()
		for _, name := range v.Silent {
			if _, ok := recent[name]; ok {
				pending = append(pending, name+" (it does not answer)")
			} else {
				unreachable = append(unreachable, name)
			}
		}
		for _, s := range v.Nodes {
			name := s.Node
			switch {
			case !fsx.SameJSON(s.Settings, want.ForNode(name, s.File)):
				pending = append(pending, name)
			case s.Trial != nil:
				pending = append(pending, name+" (it is still on trial there)")
			case !s.InSync:
				pending = append(pending,
					fmt.Sprintf("%s (%s)", name, strings.Join(append(s.Problems, "its table is not as it should be"), "; ")))
			default:
				done = append(done, name)
			}
		}
		if len(pending) == 0 {
			o.Report("in force on %s", strings.Join(done, ", "))
			if len(unreachable) > 0 {
				o.Report("no answer from %s: it applies the change when it is back", strings.Join(unreachable, ", "))
			}
			o.IfAborted("")
			return "", true, nil
		}
		text := strings.Join(pending, ", ")
		if time.Now().After(deadline) {
			return "", false, cluster.Errorf(cluster.CodeUnavailable, "not in force within %s on %s: see pgha firewall show",
				applyTimeout, text)
		}
		return "for " + text, false, nil
	})
}
