// Package switchover hands PostgreSQL's leadership over: to a replica while the primary
// runs, now or at a planned time, or to the best that is left when there is no primary.
//
// [Move] is the one place where a primary that runs gives way; everything that does so on
// purpose goes through it. Who can take over is decided by pure functions of an
// [Observation].
package switchover

import (
	"context"
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Operations are all that can be asked for.
var Operations = []ops.Spec{
	ops.Implement(api.OpSwitchover, ops.Lock|ops.DataNode|ops.ReplicaOutage, planSwitchover, switchover),
	ops.Implement(api.OpFailover, ops.Lock|ops.DataNode, planPromotion, failover),
	ops.Implement(api.OpPause, ops.Lock|ops.DataNode, planPause, pause),
	ops.Implement(api.OpResume, ops.Lock|ops.DataNode, planPause, pause),
}

// switchover hands the leadership over, plans that, or cancels the plan.
func switchover(ctx context.Context, n *node.Node, o *ops.Run, req api.SwitchoverRequest) (any, error) {
	switch {
	case req.Cancel:
		return cancelSwitchover(ctx, n, o)
	case !req.At.IsZero():
		return schedule(ctx, n, o, req)
	}
	return Move(ctx, n, o, req.Target, true)
}

// pause switches automatic failover off, and resume on again; it waits until
// every Patroni has taken notice.
func pause(ctx context.Context, n *node.Node, o *ops.Run, req api.PauseRequest) (map[string]bool, error) {
	word, value := "resumed", any(nil)
	if req.Pause {
		word, value = "paused", true
	}
	l, err := n.Leadership(ctx)
	if err != nil {
		return nil, err
	}
	if l.View.Paused == req.Pause {
		o.Report("automatic failover is %s already", word)
	} else {
		self, err := n.Member(n.Config.Name)
		if err != nil {
			return nil, err
		}
		o.Report("telling Patroni")
		o.IfAborted("whether automatic failover is %s is not known: see pgha status", word)
		if err := n.Patroni(self).PatchConfig(ctx, map[string]any{"pause": value}); err != nil {
			return nil, err
		}
		o.IfAborted("automatic failover is %s, but not every node has taken notice yet", word)
	}
	waits := ""
	for {
		l, err := n.Leadership(ctx)
		if err == nil {
			var deaf []string
			for _, m := range l.View.Members {
				if m.Paused != req.Pause {
					deaf = append(deaf, m.Name)
				}
			}
			if len(deaf) == 0 && l.View.Paused == req.Pause {
				for _, name := range n.DataNodes() {
					if _, ok := l.View.Member(name); !ok {
						o.Report("the Patroni of %s does not run; it takes notice when it starts", name)
					}
				}
				o.Report("automatic failover is %s", word)
				n.Wake()
				return map[string]bool{"paused": req.Pause}, nil
			}
			if text := strings.Join(deaf, ", "); text != waits && text != "" {
				waits = text
				o.Report("waiting for %s to take notice", waits)
			}
		}
		if !node.Sleep(ctx, 2*handOverPoll) {
			return nil, fmt.Errorf("wait for %s to take notice: %w", waits, context.Cause(ctx))
		}
	}
}
