// Package switchover moves the primary role to a replica: by an immediate or scheduled switchover, or by a manual failover when
// there is no primary.
//
// Every deliberate demotion of a running primary goes through [Execute]. Pure functions of an [Observation] decide which replica
// is eligible.
package switchover

import (
	"context"
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// switchover runs, schedules or cancels a switchover.
func switchover(ctx context.Context, n *node.Node, o *ops.Run, req api.SwitchoverRequest) (any, error) {
	switch {
	case req.Cancel:
		return cancelSwitchover(ctx, n, o)
	case !req.At.IsZero():
		return scheduleSwitchover(ctx, n, o, req)
	}
	// Only an operator's switchover takes the time: the others may be leaving a failing host.
	work, _ := RunningWork(ctx, n, n.World().View.Leader)
	for _, w := range work[:min(len(work), maxListedWork)] {
		o.Report("a switchover ends %s", w)
	}
	if deadline, limited := ctx.Deadline(); limited {
		if verdict := JudgeDeadline(ctx, n, deadline); verdict != "" {
			o.Report("%s", verdict)
		}
	}
	if req.Target != "" && len(n.DataNodes()) > 2 {
		if seen, _, err := observeFor(ctx, n, req.Target, false); err == nil && seen.NeedsAppointment(req.Target) {
			if err := n.RequireReady(ctx, node.StepRestart, seen.Leader); err != nil {
				return nil, err
			}
			return AppointAndExecute(ctx, n, o, req.Target)
		}
	}
	return Execute(ctx, n, o, req.Target)
}

// pause disables or re-enables automatic failover and waits until every Patroni has applied the change.
func pause(ctx context.Context, n *node.Node, o *ops.Run, req api.PauseRequest) (map[string]bool, error) {
	state, value := "resumed", any(nil)
	if req.Pause {
		state, value = "paused", true
	}
	l, err := n.Leadership(ctx)
	if err != nil {
		return nil, err
	}
	if l.View.Paused == req.Pause {
		o.Report("automatic failover is %s already", state)
	} else {
		self, err := n.Member(n.Config.Name)
		if err != nil {
			return nil, err
		}
		o.Detail("updating Patroni's configuration")
		o.IfAborted("whether automatic failover is %s is not known: see pgha status", state)
		if err := n.Patroni(self).PatchConfig(ctx, map[string]any{"pause": value}); err != nil {
			return nil, err
		}
		o.IfAborted("automatic failover is %s, but not every node has applied the change yet", state)
	}
	waitingFor := ""
	for {
		l, err := n.Leadership(ctx)
		if err == nil {
			var pending []string
			for _, m := range l.View.Members {
				if m.Paused != req.Pause {
					pending = append(pending, m.Name)
				}
			}
			if len(pending) == 0 && l.View.Paused == req.Pause {
				for _, name := range n.DataNodes() {
					if _, ok := l.View.Member(name); !ok {
						o.Report("Patroni on %s is not running; it applies the change when it starts", name)
					}
				}
				o.Report("automatic failover is %s", state)
				n.Wake()
				return map[string]bool{"paused": req.Pause}, nil
			}
			if text := strings.Join(pending, ", "); text != waitingFor && text != "" {
				waitingFor = text
				o.Report("waiting for %s to apply the change", waitingFor)
			}
		}
		if !poll.Sleep(ctx, 2*pollInterval) {
			return nil, fmt.Errorf("wait for %s to apply the change: %w", waitingFor, context.Cause(ctx))
		}
	}
}
