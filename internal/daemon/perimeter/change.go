package perimeter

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
	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
)

const (
	minConfirmWithin = 10 * time.Second
	maxConfirmWithin = time.Hour

	askTimeout = 5 * time.Second
	// followFor is how long the nodes have to follow the firewall's settings.
	followFor = time.Minute
)

// plan is what a change would do, with what that was made of.
type plan struct {
	api.FirewallPlan
	rev          int64
	before, next cluster.Settings
}

// check asks a node what it makes of a change.
type check struct {
	Next    config.Firewalls `json:"next"`
	Node    string           `json:"node,omitempty"` // the one that is named
	Session string           `json:"-"`              // of SSH, that the change comes from: on the same node
	Force   bool             `json:"force,omitempty"`
}

// changesOf turns a request into changes of settings.
func changesOf(r api.FirewallRequest, own cluster.Firewall) ([]config.Change, error) {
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
	rules, err := rulesAfter(r, own.Rules)
	if err != nil {
		return nil, err
	}
	if !slices.Equal(rules, own.Rules) {
		op := config.ChangeSet
		if len(rules) == 0 {
			op = config.ChangeUnset
		}
		out = append(out, config.Change{Key: config.KeyFirewallRules, Value: strings.Join(rules, ";"), Op: op})
	}
	if len(out) == 0 && len(r.Allow)+len(r.Deny)+len(r.Remove) == 0 {
		return nil, errors.New("nothing is asked for: give a mode, managers or a rule")
	}
	return out, nil
}

// rulesAfter returns the operator's rules after a request. A deny comes first, so that
// no rule before it lets in what it keeps out.
func rulesAfter(r api.FirewallRequest, have []string) ([]string, error) {
	out := slices.Clone(have)
	parse := func(action, text string) (string, error) {
		if strings.Contains(text, ";") {
			return "", fmt.Errorf("rule %q holds a semicolon: leave it out", text)
		}
		if first, _, _ := strings.Cut(strings.TrimSpace(text), " "); first != firewall.ActionAllow && first != firewall.ActionDeny {
			text = action + " " + text
		} else if first != action {
			return "", fmt.Errorf("rule %q begins with %s, and was to %s", text, first, action)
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
			return nil, fmt.Errorf("there is no rule %q%s: see pgha firewall show", rule, anyOf(have))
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

func anyOf(rules []string) string {
	if len(rules) == 0 {
		return " (there is none)"
	}
	return ""
}

// plan works out what a request changes, and has every node look at it.
func (f *Firewall) plan(ctx context.Context, req api.FirewallRequest) (*plan, error) {
	store, err := f.n.Store()
	if err != nil {
		return nil, err
	}
	if req.Within == 0 {
		req.Within = api.ConfirmWithin
	}
	if req.Within < minConfirmWithin || req.Within > maxConfirmWithin {
		return nil, cluster.Refusal(cluster.CodeBadRequest, "--confirm-within is %s: give from %s to %s", req.Within, minConfirmWithin, maxConfirmWithin)
	}
	if req.Node != "" && !slices.Contains(node.MemberNames(f.n.World().Members), req.Node) {
		return nil, node.UnknownNodeError(req.Node, node.MemberNames(f.n.World().Members))
	}
	p := &plan{FirewallPlan: api.FirewallPlan{Diff: []config.Diff{}}}
	if p.before, p.rev, err = store.Settings(ctx); err != nil {
		return nil, err
	}
	own := p.before.Firewall
	if req.Node != "" {
		own = p.before.Nodes[req.Node].Firewall
	}
	changes, err := changesOf(req, own)
	if err != nil {
		return nil, config.Refusal(err)
	}
	if p.next, err = config.Apply(p.before, req.Node, changes); err != nil {
		return nil, err
	}
	if err := p.next.Validate(); err != nil {
		return nil, config.Refusal(err)
	}
	p.Diff = config.Compare(p.before, p.next)
	return p, f.ask(ctx, p, req)
}

// ask has every node look at a plan.
func (f *Firewall) ask(ctx context.Context, p *plan, req api.FirewallRequest) error {
	answers := checkTask.RunOnAll(ctx, f.n, check{Next: config.FirewallsOf(p.next), Node: req.Node, Session: req.Session, Force: req.Force})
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
		return cluster.Refusal(cluster.CodeConflict, "%s does not answer, and could not try the change: bring it back first, name another node with --node, or use --force (it then takes the new rules untried when it is back)", strings.Join(p.Silent, " and "))
	}
	return nil
}

// verdict is what this node makes of a change.
func (f *Firewall) verdict(ctx context.Context, c check) (api.FirewallVerdict, error) {
	v := api.FirewallVerdict{Node: f.n.Config.Name}
	f.surveySSH(ctx)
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
	in := f.input(w)
	o := observation{
		node: f.n.Config.Name, file: f.n.Config.Firewall.Mode, named: c.Node == f.n.Config.Name, members: w.Members,
		voters: peersOf(sockets, []uint16{f.n.Config.Ports.EtcdPeer}), sessions: peersOf(sockets, f.ssh),
		served:  append(servedBy(firewall.ProtoUDP, datagrams), servedBy(firewall.ProtoTCP, sockets)...),
		session: c.Session, trial: f.trial, at: sinceBoot(), sshFound: f.sshFound, force: c.Force,
	}
	f.mu.Unlock()
	o.old = config.FirewallsOf(w.Settings).Of(f.n.Config.Name, f.n.Config.Firewall.Mode)
	o.next = c.Next.Of(f.n.Config.Name, f.n.Config.Firewall.Mode)
	in.own = o.old
	o.was, _ = policyOf(in) // what is wrong with it was told when it was set
	in.own = o.next
	o.will, o.badRules = policyOf(in)
	o.was, o.will = withoutLive(o.was), withoutLive(o.will)
	action, notes, err := decide(o)
	v.Action, v.Notes = action, notes
	if err != nil {
		if !errors.As(err, &v.Refusal) {
			return v, err
		}
		return v, nil
	}
	if action != api.FirewallNone {
		v.Rules = firewall.Difference(o.was, o.will)
	}
	return v, nil
}

// change has the nodes follow other settings of their firewalls: at once where nobody
// can be shut out, on trial otherwise.
func (f *Firewall) change(ctx context.Context, _ *node.Node, o *ops.Run, req api.FirewallRequest) (r api.FirewallResult, err error) {
	p, err := f.plan(ctx, req)
	if err != nil {
		return r, err
	}
	r = api.FirewallResult{FirewallPlan: p.FirewallPlan}
	if len(p.Diff) == 0 {
		o.Say("the firewall's settings are so already")
		return r, nil
	}
	for _, d := range p.Diff {
		o.Say("%s", d)
	}
	sayNotes(o, p.Nodes)
	if p.Try {
		if len(p.Silent) > 0 {
			o.Say("%s does not answer, and follows when it is back", strings.Join(p.Silent, " and "))
		}
		err = f.try(ctx, o, req, p, &r)
	} else {
		r.Change, err = f.store(ctx, o, p.before, p.next, p.rev)
	}
	return r, err
}

func sayNotes(o *ops.Run, nodes []api.FirewallVerdict) {
	for _, v := range nodes {
		for _, note := range v.Notes {
			o.Say("%s: note: %s", v.Node, note)
		}
	}
}

// store stores changed settings and waits until the nodes follow them.
func (f *Firewall) store(ctx context.Context, o *ops.Run, before, next cluster.Settings, rev int64) (int64, error) {
	what := config.Lines(config.Compare(before, next))
	store, err := f.n.Store()
	if err != nil {
		return 0, err
	}
	change, _, err := store.ChangeSettings(ctx, before, next, rev, cluster.SettingsChange{Actor: o.Actor(), What: what})
	if err != nil {
		return 0, err
	}
	o.Leaves("change %d of the settings is stored, and the nodes follow it by themselves", change.ID)
	f.n.Event(api.EventConfig, "", o.Actor(), "change %d of the settings: %s", change.ID, strings.Join(what, "; "))
	f.n.Wake()
	return change.ID, f.await(ctx, o, config.FirewallsOf(next))
}

// await waits until every node that answers enforces parts.
func (f *Firewall) await(ctx context.Context, o *ops.Run, parts config.Firewalls) error {
	end := time.Now().Add(followFor)
	return ops.Until(ctx, o, 200*time.Millisecond, "wait until the firewalls follow", func(ctx context.Context) (string, bool, error) {
		var missing, done, away []string
		v, lately := f.view(ctx), f.n.Peers.RecentReports()
		for _, name := range v.Silent {
			if _, ok := lately[name]; ok {
				missing = append(missing, name+" (it does not answer)")
			} else {
				away = append(away, name)
			}
		}
		for _, s := range v.Nodes {
			name := s.Node
			switch {
			case !fsx.SameJSON(s.Settings, parts.Of(name, s.File)):
				missing = append(missing, name)
			case s.Trial != nil:
				missing = append(missing, name+" (it is still on trial there)")
			case !s.InSync:
				missing = append(missing, fmt.Sprintf("%s (%s)", name, strings.Join(append(s.Problems, "its table is not as it should be"), "; ")))
			default:
				done = append(done, name)
			}
		}
		if len(missing) == 0 {
			o.Say("in force on %s", strings.Join(done, ", "))
			if len(away) > 0 {
				o.Say("no answer from %s: it follows when it is back", strings.Join(away, ", "))
			}
			o.Leaves("")
			return "", true, nil
		}
		text := strings.Join(missing, ", ")
		if time.Now().After(end) {
			return "", false, cluster.Refusal(cluster.CodeUnavailable, "not in force within %s on %s: see pgha firewall show", followFor, text)
		}
		return "for " + text, false, nil
	})
}
