package perimeter

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// try has the nodes try a change, this one last: where it goes wrong the
// others are still to be reached.
func (f *Firewall) try(ctx context.Context, o *ops.Run, req api.FirewallRequest, p *plan, r *api.FirewallResult) error {
	id, err := uuid.NewRandom()
	if err != nil {
		return fmt.Errorf("make id of the trial: %w", err)
	}
	if req.Within == 0 {
		req.Within = api.ConfirmWithin
	}
	t := trial{
		ID: id.String(), Actor: o.Actor(), By: f.n.Config.Name, SSH: req.Session, Began: time.Now().UTC(), Within: req.Within,
		Before: config.FirewallsOf(p.before), Next: config.FirewallsOf(p.next), What: config.Lines(r.Diff),
	}
	for _, v := range r.Nodes {
		if v.Action != api.FirewallNone {
			t.Nodes = append(t.Nodes, v.Node)
		}
	}
	r.Until = time.Now().Add(t.Within)
	o.Leaves("what was begun is taken back by itself within %s", t.Within)
	members := slices.Clone(f.n.World().Members)
	slices.SortStableFunc(members, func(a, b cluster.Member) int {
		switch f.n.Config.Name {
		case a.Name:
			return 1
		case b.Name:
			return -1
		}
		return 0
	})
	for _, m := range members {
		// The data nodes keep it too where they do not try it: any of them can confirm.
		if !slices.Contains(t.Nodes, m.Name) && (m.Role != cluster.RoleData || slices.Contains(r.Silent, m.Name)) {
			continue
		}
		if _, err := tryTask.RunOn(ctx, f.n, m, t); err != nil {
			f.takeBack(ctx, t.ID, "it could not begin on "+m.Name)
			return fmt.Errorf("try on %s: %w", m.Name, err)
		}
		if slices.Contains(t.Nodes, m.Name) {
			o.Say("%s tries it", m.Name)
		}
	}
	o.Leaves("")
	o.Say("unless it is confirmed by %s, it is taken back: log in again to see that you still can, and then: pgha firewall confirm", r.Until.UTC().Format(time.TimeOnly+" UTC"))
	return nil
}

// takeBack ends a trial on all nodes; who does not answer ends it in time.
func (f *Firewall) takeBack(ctx context.Context, id, why string) map[string]node.Result[node.None] {
	return returnTask.RunOnAll(context.WithoutCancel(ctx), f.n, trialEnd{ID: id, Why: why})
}

// trialEnd ends a trial before its time.
type trialEnd struct {
	ID  string `json:"id"`
	Why string `json:"why"`
}

// toConfirm is what a confirmation comes to, if it may be given now.
func (f *Firewall) toConfirm(ctx context.Context, req api.FirewallEnd) (p plan, err error) {
	store, err := f.n.Store()
	if err != nil {
		return p, err
	}
	if p.before, p.rev, err = store.Settings(ctx); err != nil {
		return p, err
	}
	f.mu.Lock()
	c := confirmObservation{trial: f.trial, returned: f.returned, session: req.Session, node: f.n.Config.Name, force: req.Force, left: map[string]time.Duration{}}
	f.mu.Unlock()
	if c.trial != nil {
		c.same = fsx.SameJSON(config.FirewallsOf(p.before), c.trial.Before)
		p.next = c.trial.Next.Into(p.before)
		states := f.states(ctx)
		p.Diff, p.Nodes = config.Compare(p.before, p.next), untried(c.trial, states)
		for name, s := range states {
			c.left[name] = 0
			if s.Trial != nil && s.Trial.ID == c.trial.ID {
				c.left[name] = s.Trial.Left
			}
		}
	}
	return p, decideConfirm(c)
}

// confirm makes a change last that is on trial.
func (f *Firewall) confirm(ctx context.Context, _ *node.Node, o *ops.Run, req api.FirewallEnd) (r api.FirewallResult, err error) {
	p, err := f.toConfirm(ctx, req)
	if err != nil {
		return r, err
	}
	r.FirewallPlan = p.FirewallPlan
	if r.Change, err = f.store(ctx, o, p.before, p.next, p.rev); err != nil {
		return r, err
	}
	sayNotes(o, p.Nodes)
	return r, nil
}

// cancel takes a change back that is on trial.
func (f *Firewall) cancel(ctx context.Context, _ *node.Node, o *ops.Run, _ api.FirewallEnd) (none node.None, err error) {
	f.mu.Lock()
	t := f.trial
	f.mu.Unlock()
	if t == nil {
		return none, nothingOnTrial()
	}
	answers := f.takeBack(ctx, t.ID, o.Actor()+" has taken it back")
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		if answers[name].Err != nil {
			o.Say("%s does not answer: it returns by itself within %s", name, max(0, t.left(sinceBoot())).Round(time.Second))
		}
	}
	o.Say("taken back: %s", strings.Join(t.What, "; "))
	return none, nil
}
