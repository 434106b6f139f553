package switchover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/pgbouncer"
)

func planSwitchover(ctx context.Context, n *node.Node, req api.SwitchoverRequest) (api.Plan, error) {
	switch {
	case req.Cancel:
		plans, err := pendingSwitchovers(ctx, n)
		if err != nil {
			return api.Plan{}, err
		}
		var names []string
		for _, p := range plans {
			names = append(names, p.String())
		}
		return api.Plan{Title: "Cancel the " + strings.Join(names, " and the "), Steps: []string{"Nothing happens at that time."}}, nil
	case !req.At.IsZero():
		if err := decideSchedule(observeSchedule(n.Status(ctx), req, n.World().Planned)); err != nil {
			return api.Plan{}, err
		}
		p := api.SwitchoverPlan("The primary at that time", cmp.Or(req.Target, "The best replica"))
		p.Title = "Switch over at " + req.At.UTC().Format(time.RFC3339)
		p.Steps = append(countDirtyPages(ctx, n, n.World().View.Leader).describeDelay(true), p.Steps...)
		p.Clients = cmp.Or(describePooledClients(n.World().Settings), p.Clients)
		return p, nil
	}
	o, to, err := chooseTarget(ctx, n, req.Target)
	var first []string
	if o.NeedsAppointment(req.Target) {
		to, first = req.Target, []string{req.Target + " becomes the synchronous replica."}
	} else if err != nil {
		return api.Plan{}, err
	}
	if err := n.RequireReady(ctx, node.StepRestart, o.Leader); err != nil {
		return api.Plan{}, err
	}
	p := api.SwitchoverPlan(o.Leader, to)
	p.Steps = slices.Concat(first, countDirtyPages(ctx, n, o.Leader).describeDelay(false), p.Steps, DescribeEndedWork(ctx, n, o.Leader, to))
	p.Clients = cmp.Or(describePooledClients(n.World().Settings), p.Clients)
	p.Warning = strings.Join(o.warnings(to, n.World().Settings), ". ")
	return p, nil
}

// describePooledClients returns a switchover's effect on clients with transaction pooling, and otherwise "".
func describePooledClients(s cluster.Settings) string {
	return api.DescribePooledSwitchover(s.Pooler, len(s.Floating) > 0)
}

// warnings lists the harm that a switchover to a replica may do to clients. A missing slot is no reason to refuse: an idle
// consumer would then hold up every restart and security update.
func (o Observation) warnings(to string, s cluster.Settings) (warnings []string) {
	target, _ := o.Member(to)
	for _, c := range target.MissingSlots {
		warnings = append(warnings, c.Message)
	}
	if warning := o.reconnectWarning(s); warning != "" {
		warnings = append(warnings, warning)
	}
	return warnings
}

// manySessions is about the number of logins that two cores complete within a usual connect timeout.
const manySessions = 300

// reconnectWarning says whether so many clients will log in at once that some may time out, or clients must do so despite the pooler.
func (o Observation) reconnectWarning(s cluster.Settings) string {
	pooled := s.Pooler == string(pgbouncer.Transaction)
	if pooled && len(s.Floating) > 0 {
		return "Sessions through the floating address are disconnected, even with the pooler: pgha help floating-ip"
	}
	primary, _ := o.Member(o.Leader)
	if primary.Usage.Connections < manySessions || pooled {
		return ""
	}
	return fmt.Sprintf("%d sessions must log in again. On a host with few cores, some clients will time out first. "+
		"With the pooler they stay connected, except through a floating address: pgha help pooler", primary.Usage.Connections)
}

func planPromotion(ctx context.Context, n *node.Node, req api.FailoverRequest) (api.Plan, error) {
	f, err := PlanFailover(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: fmt.Sprintf("Promote %s, because there is no primary", f.Promotes.Name), Clients: "Writes are accepted again."}
	for _, c := range f.Candidates {
		p.Steps = append(p.Steps, c.String())
	}
	if f.Promotes.Loss != "" {
		p.Warning = strings.TrimSpace("Acknowledged commits may be lost for good. " + f.Alternative)
	}
	if f.NewerCopies != "" {
		p.Warning = fmt.Sprintf("%s A newer copy exists: %s.", p.Warning, f.NewerCopies)
	}
	if data := n.World().Data[f.Promotes.Name]; data.IsDamaged() {
		p.Warning = strings.TrimSpace(fmt.Sprintf("%s The data on %s is damaged: %s.", p.Warning, f.Promotes.Name, data.DamageText()))
	}
	return p, nil
}

func planPause(_ context.Context, n *node.Node, req api.PauseRequest) (api.Plan, error) {
	p := api.Plan{Title: "Switch automatic failover off",
		Warning: "Until pgha resume, the loss of the primary stops writes, and a crashed PostgreSQL is not started again."}
	step := "The primary keeps running. No replica is promoted if the primary fails."
	if !req.Pause {
		p = api.Plan{Title: "Switch automatic failover on again"}
		step = "A replica with all commits takes over when the primary is lost."
	}
	if n.World().View.Paused != req.Pause {
		p.Steps = []string{step}
	}
	return p, nil
}
