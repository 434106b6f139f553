package switchover

import (
	"context"
	"fmt"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Best-effort steps that shorten a shutdown and make clients wait instead of fail. A switchover continues if they fail.

// HoldRequest asks the primary's node to prepare for a PostgreSQL shutdown.
type HoldRequest struct {
	Drain time.Duration `json:"drain"` // grace period for open transactions
}

// HoldResult describes how the sessions were drained.
type HoldResult struct {
	Ended int           `json:"ended"` // sessions terminated between transactions
	Open  int           `json:"open"`  // transactions that the shutdown aborts
	Held  time.Duration `json:"held"`  // time until all had ended, in nanoseconds
	// Age is the time since new connections were first held. Older versions omit it.
	Age time.Duration `json:"age,omitempty"`
}

// HoldNotice announces that the primary has begun to hold new connections.
type HoldNotice struct {
	Epoch uint64 `json:"epoch"` // of the primary's write lease; 0 withdraws the notice
}

// String returns a one-line summary.
func (r HoldResult) String() string {
	text := fmt.Sprintf("idle sessions terminated: %d", r.Ended)
	if r.Open > 0 {
		text += fmt.Sprintf("; %d transactions did not finish in time and were rolled back", r.Open)
	}
	return text
}

var (
	// CheckpointTask runs a checkpoint on a node.
	CheckpointTask = node.Task[node.None, node.None]{Name: "checkpoint", Path: "/v1/checkpoint", StallLimit: CheckpointStallLimit}
	// HoldTask makes the primary's node hold new connections and drain its sessions as soon as Patroni is about to stop
	// PostgreSQL. During an upgrade, no replica can take over until it has finished.
	HoldTask = node.Task[HoldRequest, node.None]{Name: "hold", Urgent: true}
	// HoldNoticeTask tells a possible successor when the outage began.
	HoldNoticeTask = node.Task[HoldNotice, node.None]{Name: "hold-notice", Timeout: time.Second}
	// ReleaseTask undoes HoldTask and returns the drain result.
	ReleaseTask = node.Task[node.None, HoldResult]{Name: "let-go"}
)

const (
	// CheckpointStallLimit is how long the checkpoint before a stop, which keeps the shutdown short, may make no progress.
	CheckpointStallLimit = 2 * time.Minute
	// HoldTimeout bounds how long the kernel holds new connections after the drain. PostgreSQL stops much sooner.
	HoldTimeout = 10 * time.Second
)

// timeBudget returns the timeout for a best-effort step: limit, capped at half of ctx's remaining time so that Patroni can still
// be called.
func timeBudget(ctx context.Context, limit time.Duration) time.Duration {
	if deadline, limited := ctx.Deadline(); limited {
		return min(limit, time.Until(deadline)/2)
	}
	return limit
}

// HoldConnections makes the primary's node hold new connections and drain sessions just before the shutdown that the caller
// requests next. Call release once PostgreSQL has stopped or the shutdown is abandoned. It returns when the hold began, if known.
func HoldConnections(ctx context.Context, n *node.Node, steps ops.Steps, m cluster.Member) (release func() time.Time) {
	return holdConnections(ctx, n, steps, m, cluster.MaxDrain)
}

func holdConnections(ctx context.Context, n *node.Node, steps ops.Steps, m cluster.Member, maxDrain time.Duration) func() time.Time {
	drain := timeBudget(ctx, min(maxDrain, n.World().Settings.DrainFor(config.DefaultDrain))).Round(time.Second)
	steps.Report("open transactions on %s have %s to finish; then new connections wait", m.Name, drain)
	if _, err := HoldTask.RunOn(ctx, n, m, HoldRequest{Drain: drain}); err != nil && ctx.Err() == nil {
		steps.Report("continuing without draining sessions: %v", err)
	}
	return func() (heldAt time.Time) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		r, err := ReleaseTask.RunOn(ctx, n, m, node.None{})
		if r.Age > 0 {
			heldAt = time.Now().Add(-r.Age)
		}
		if err != nil {
			n.Log.Warn("new connections may be held until the kernel's timeout expires", "node", m.Name, "for", HoldTimeout, "err", err)
		} else if r != (HoldResult{}) {
			steps.Report("%s", r)
		}
		return heldAt
	}
}
