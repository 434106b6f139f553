package hostfirewall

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

// startTrial starts a trial on the nodes. This node goes last, so that it can still reach the others if a step fails.
func (f *Firewall) startTrial(ctx context.Context, o *ops.Run, req api.FirewallRequest, p *changePlan, r *api.FirewallResult) error {
	id, err := uuid.NewRandom()
	if err != nil {
		return fmt.Errorf("make id of the trial: %w", err)
	}
	if req.Within == 0 {
		req.Within = api.ConfirmWithin
	}
	t := trial{
		ID: id.String(), Actor: o.Actor(), By: f.n.Config.Name, SSH: req.Session, Began: time.Now().UTC(), Within: req.Within,
		Before: config.FirewallsOf(p.before), Next: config.FirewallsOf(p.next), What: config.FormatDiffs(r.Diff),
	}
	for _, v := range r.Nodes {
		if v.Action != api.FirewallNone {
			t.Nodes = append(t.Nodes, v.Node)
		}
	}
	r.Until = time.Now().Add(t.Within)
	o.IfAborted("the partial change is rolled back automatically within %s", t.Within)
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
		// Unaffected data nodes store the trial too, so that any of them can confirm it.
		if !slices.Contains(t.Nodes, m.Name) && (m.Role != cluster.RoleData || slices.Contains(r.Silent, m.Name)) {
			continue
		}
		if _, err := trialTask.RunOn(ctx, f.n, m, t); err != nil {
			f.rollBackTrial(ctx, t.ID, "it could not begin on "+m.Name)
			return fmt.Errorf("try on %s: %w", m.Name, err)
		}
		if slices.Contains(t.Nodes, m.Name) {
			o.Report("%s applies the change on trial", m.Name)
		}
	}
	o.IfAborted("")
	o.Report("the change is rolled back unless confirmed by %s: log in again to check your access, and then: pgha firewall confirm", r.Until.UTC().Format(time.TimeOnly+" UTC"))
	return nil
}

// rollBackTrial aborts a trial on all nodes. An unreachable node rolls back at its deadline.
func (f *Firewall) rollBackTrial(ctx context.Context, id, reason string) map[string]node.Result[node.None] {
	return rollbackTask.RunOnAll(context.WithoutCancel(ctx), f.n, rollbackRequest{ID: id, Why: reason})
}

// rollbackRequest aborts a trial before its deadline.
type rollbackRequest struct {
	ID  string `json:"id"`
	Why string `json:"why"`
}

// prepareConfirm returns the plan of a confirmation, or an error if the trial cannot be confirmed now.
func (f *Firewall) prepareConfirm(ctx context.Context, req api.FirewallEnd) (p changePlan, err error) {
	store, err := f.n.Store()
	if err != nil {
		return p, err
	}
	p.before, p.rev, err = store.Settings(ctx)
	if err != nil {
		return p, err
	}
	f.mu.Lock()
	c := confirmObservation{trial: f.trial, lastRollback: f.lastRollback, session: req.Session,
		node: f.n.Config.Name, force: req.Force, remaining: map[string]time.Duration{}}
	f.mu.Unlock()
	if c.trial != nil {
		c.settingsUnchanged = fsx.SameJSON(config.FirewallsOf(p.before), c.trial.Before)
		p.next = c.trial.Next.ApplyTo(p.before)
		states := f.fetchStates(ctx)
		p.Diff, p.Nodes = config.Compare(p.before, p.next), unverifiedSSHNodes(c.trial, states)
		for name, s := range states {
			c.remaining[name] = 0
			if s.Trial != nil && s.Trial.ID == c.trial.ID {
				c.remaining[name] = s.Trial.Left
			}
		}
	}
	return p, decideConfirm(c)
}

// runConfirm makes the change on trial permanent.
func (f *Firewall) runConfirm(ctx context.Context, _ *node.Node, o *ops.Run, req api.FirewallEnd) (r api.FirewallResult, err error) {
	p, err := f.prepareConfirm(ctx, req)
	if err != nil {
		return r, err
	}
	r.FirewallPlan = p.FirewallPlan
	r.Change, err = f.commitSettings(ctx, o, p.before, p.next, p.rev)
	if err != nil {
		return r, err
	}
	printNotes(o, p.Nodes)
	return r, nil
}

// runCancel rolls back the change on trial.
func (f *Firewall) runCancel(ctx context.Context, _ *node.Node, o *ops.Run, _ api.FirewallEnd) (none node.None, err error) {
	f.mu.Lock()
	t := f.trial
	f.mu.Unlock()
	if t == nil {
		return none, noTrialError()
	}
	answers := f.rollBackTrial(ctx, t.ID, o.Actor()+" cancelled it")
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		if answers[name].Err != nil {
			o.Report("%s does not answer: it rolls back automatically within %s",
				name, max(0, t.remaining(bootTimeNow())).Round(time.Second))
		}
	}
	o.Report("rolled back: %s", strings.Join(t.What, "; "))
	return none, nil
}
