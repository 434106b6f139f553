package switchover

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Replay and checkpoints run before the primary stops, while clients can still write.

const (
	// NegligibleBacklog is the amount of WAL that a replica replays in some hundredths of a second.
	NegligibleBacklog = 1 << 20
	// catchUpTimeout bounds the first wait for replay, and recheckTimeout each later one.
	catchUpTimeout = time.Minute
	recheckTimeout = 5 * time.Second
	// A checkpoint leaves the pages that were changed while it ran, so a slow one is repeated.
	quickCheckpoint = 500 * time.Millisecond
	maxCheckpoints  = 3
	// maxUnarchivedFiles fits into the smallest default wal_keep_size. With a larger backlog, a restartpoint could delete WAL
	// that the target must archive after its promotion.
	maxUnarchivedFiles = 2
)

// CatchUpRequest limits the wait for replay.
type CatchUpRequest struct {
	Wait time.Duration `json:"wait"`
}

// CatchUpResult is the state of replay after the wait.
type CatchUpResult struct {
	Backlog uint64 `json:"backlog"` // in bytes
	Paused  bool   `json:"paused"`
}

// CatchUpTask waits until a replica has replayed its WAL, and terminates the sessions that block replay.
var CatchUpTask = node.Task[CatchUpRequest, CatchUpResult]{Name: "catch-up", Urgent: true}

// preparation holds the steps before a switchover. A step that fails or runs out of time only makes the outage longer.
type preparation struct {
	steps      ops.Steps
	from, to   cluster.Member
	checkpoint func(context.Context, cluster.Member) error
	catchUp    func(context.Context, CatchUpRequest) (CatchUpResult, error)
	isArchived func(context.Context) bool

	skipTarget bool // the target has failed a step, or runs an older version
	replay     CatchUpResult
}

func newPreparation(n *node.Node, steps ops.Steps, from, to cluster.Member) *preparation {
	task := CheckpointTask
	return &preparation{steps: steps, from: from, to: to,
		checkpoint: func(ctx context.Context, m cluster.Member) error {
			task.Urgent = m.Name == to.Name
			_, err := task.RunOn(ctx, n, m, node.None{})
			return err
		},
		isArchived: func(ctx context.Context) bool {
			r, err := n.FetchReport(ctx, from)
			return err == nil && (r.Postgres.Archive == nil || r.Postgres.Archive.Waiting <= maxUnarchivedFiles)
		},
		catchUp: func(ctx context.Context, req CatchUpRequest) (CatchUpResult, error) {
			return CatchUpTask.RunOn(ctx, n, to, req)
		},
	}
}

// run uses at most half of ctx's remaining time. It returns a refusal if [Decide] would now refuse the target because of replay.
func (p *preparation) run(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeBudget(ctx, catchUpTimeout+CheckpointTimeout))
	defer cancel()
	p.waitForReplay(ctx, catchUpTimeout)
	p.steps.Report("writing a checkpoint on %s, so that it stops quickly", p.from.Name)
	for round := range maxCheckpoints {
		start := time.Now()
		if err := p.checkpoint(ctx, p.from); err != nil {
			p.steps.Report("continuing without a checkpoint on %s: %v", p.from.Name, err)
			break
		}
		p.waitForReplay(ctx, recheckTimeout) // a restartpoint needs a newly replayed checkpoint record
		if round == 0 && !p.skipTarget && p.isArchived(ctx) {
			// No standby becomes synchronous until the new primary has written its dirty pages.
			p.steps.Detail("checkpoint on %s, so that it gets a synchronous replica quickly", p.to.Name)
			if err := p.checkpoint(ctx, p.to); err != nil {
				p.skipTarget = true
				p.steps.Report("continuing without a checkpoint on %s: %v", p.to.Name, err)
			}
		}
		if time.Since(start) < quickCheckpoint {
			break
		}
	}
	if reason := (api.PostgresReport{Unreplayed: p.replay.Backlog, ReplayPaused: p.replay.Paused}).Replays(p.to.Name); reason != "" {
		return cluster.Errorf(cluster.CodeConflict, "%s cannot take over: %s", p.to.Name, reason)
	}
	if p.replay.Backlog > NegligibleBacklog {
		p.steps.Report("%s has not caught up: writes will wait while it replays about %s", p.to.Name, config.FormatBytes(p.replay.Backlog))
	}
	return nil
}

func (p *preparation) waitForReplay(ctx context.Context, limit time.Duration) {
	if p.skipTarget {
		return
	}
	wait := timeBudget(ctx, limit)
	ctx, cancel := context.WithTimeout(ctx, wait+recheckTimeout)
	defer cancel()
	var err error
	p.replay, err = p.catchUp(ctx, CatchUpRequest{Wait: wait})
	if err != nil {
		p.skipTarget = true
		p.steps.Report("continuing without waiting for WAL replay on %s: %v", p.to.Name, err)
	}
}
