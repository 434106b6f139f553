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

// What makes a stop short, and lets clients wait where they would see errors. A hand-over
// goes on without it.

// HoldRequest asks a primary's node to prepare for the end of its PostgreSQL.
type HoldRequest struct {
	Drain time.Duration `json:"drain"` // how long an open transaction may go on
}

// HoldResult says what has become of the sessions.
type HoldResult struct {
	Ended int           `json:"ended"` // between two transactions
	Open  int           `json:"open"`  // transactions that PostgreSQL's stop ends
	Held  time.Duration `json:"held"`  // until all had ended, in nanoseconds
}

// String tells it in a line.
func (r HoldResult) String() string {
	text := fmt.Sprintf("%d idle sessions ended", r.Ended)
	if r.Open > 0 {
		text += fmt.Sprintf("; %d transactions were not over in time and are rolled back", r.Open)
	}
	return text
}

var (
	// CheckpointTask has a node's PostgreSQL write a checkpoint.
	CheckpointTask = node.Task[node.None, node.None]{Name: "checkpoint", Path: "/v1/checkpoint", Timeout: CheckpointTimeout}
	// HoldTask has a primary's node hold new connections, and end the sessions that are
	// there, as soon as Patroni is about to stop PostgreSQL. In an upgrade nobody can take
	// over until it has ended.
	HoldTask = node.Task[HoldRequest, node.None]{Name: "hold", Urgent: true}
	// LetGoTask ends what HoldTask has prepared, and says what came of it.
	LetGoTask = node.Task[node.None, HoldResult]{Name: "let-go"}
)

const (
	// CheckpointTimeout bounds the checkpoint before the primary is stopped. The
	// stop makes another one, which is then short.
	CheckpointTimeout = 2 * time.Minute
	// HeldFor bounds for how long the kernel holds new connections once sessions
	// have ended: PostgreSQL stops in much less.
	HeldFor = 10 * time.Second
)

// spare is how long a courtesy may take that would take up to most: half of the time that
// is left, as Patroni has to be asked in time.
func spare(ctx context.Context, most time.Duration) time.Duration {
	if end, limited := ctx.Deadline(); limited {
		return min(most, time.Until(end)/2)
	}
	return most
}

// Hold has a primary's node hold new connections and end the sessions just before
// its PostgreSQL is stopped, which is to be asked for next. The function that it returns
// is for when PostgreSQL has been stopped, or is not stopped after all.
func Hold(ctx context.Context, n *node.Node, tell ops.Steps, m cluster.Member) (letGo func()) {
	drain := spare(ctx, n.World().Settings.DrainFor(config.DefaultDrain)).Round(time.Second)
	tell.Report("open transactions on %s have %s to finish; then new connections wait", m.Name, drain)
	if _, err := HoldTask.RunOn(ctx, n, m, HoldRequest{Drain: drain}); err != nil && ctx.Err() == nil {
		tell.Report("without it: %v", err)
	}
	return func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		r, err := LetGoTask.RunOn(ctx, n, m, node.None{})
		if err != nil {
			n.Log.Warn("new connections may be held until the kernel lets go by itself", "node", m.Name, "for", HeldFor, "err", err)
		} else if r != (HoldResult{}) {
			tell.Report("%s", r)
		}
	}
}
