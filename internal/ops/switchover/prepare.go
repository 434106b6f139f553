package switchover

import (
	"context"
	"errors"
	"math"
	"time"

	"pgha/api"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Replay and checkpoints run before the primary stops, while clients can still write.

const (
	// NegligibleBacklog is the amount of WAL that a replica replays in some hundredths of a second.
	NegligibleBacklog = 1 << 20
	// catchUpTimeout is how long the backlog may fail to shrink in the first wait for replay, and recheckTimeout in each later one.
	catchUpTimeout = 30 * time.Second
	recheckTimeout = 5 * time.Second
	// A checkpoint leaves the pages that were changed while it ran, so a slow one is repeated.
	quickCheckpoint = 500 * time.Millisecond
	// quickRestartpoint is the same for the target, whose pages delay only the return of synchronous replication.
	quickRestartpoint = 3 * time.Second
	// longCheckpoint is worth a mention in a plan, and too long to wait for twice in a hurry.
	longCheckpoint = 10 * time.Second
	// checkpointStallLimit gives up a checkpoint before the operation's own limit ends the switchover.
	checkpointStallLimit = ops.QuickStallLimit / 2
	// hurriedWait bounds the waits for replay and for transactions if the primary may fail or stop at any moment.
	hurriedWait = 15 * time.Second
	// backInSyncTimeout allows a target to reconnect and to catch up.
	backInSyncTimeout = 30 * time.Second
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
	// replaySeconds returns the target's estimate for its backlog, or 0.
	replaySeconds func(context.Context) int
	isUrgent      bool // see Observation.Urgent
	isHurried     bool // see hurriedWait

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
		replaySeconds: func(ctx context.Context) int {
			r, _ := n.FetchReport(ctx, to) // Patroni refuses a target that is lost
			return r.Postgres.ReplaySeconds
		},
		catchUp: func(ctx context.Context, req CatchUpRequest) (CatchUpResult, error) {
			return CatchUpTask.RunOn(ctx, n, to, req)
		},
	}
}

// run uses at most half of the time until ctx's deadline, if there is one. It returns a refusal if clients would have to wait
// long for the target's replay.
func (p *preparation) run(ctx context.Context) error {
	if deadline, limited := ctx.Deadline(); limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	p.waitForReplay(ctx, catchUpTimeout)
	p.steps.Report("writing a checkpoint on %s, so that it stops quickly", p.from.Name)
	p.repeatCheckpoints(ctx)
	target := api.PostgresReport{Unreplayed: p.replay.Backlog, ReplayPaused: p.replay.Paused}
	if target.Unreplayed > NegligibleBacklog && !p.isUrgent {
		target.ReplaySeconds = p.replaySeconds(ctx)
	}
	if reasons := target.ReplayBacklog(p.to.Name).Lines(); len(reasons) > 0 {
		return cluster.Errorf(cluster.CodeConflict, "%s cannot take over: %s", p.to.Name, reasons[0])
	}
	if p.replay.Backlog > NegligibleBacklog {
		p.steps.Report("%s has not caught up: writes will wait while it replays about %s", p.to.Name, config.FormatBytes(p.replay.Backlog))
	}
	return nil
}

// series is work that is repeated until it is quick, or no longer gets much shorter.
type series struct {
	quick, last time.Duration
	isDone      bool
}

func (s *series) record(took time.Duration) {
	s.isDone = took < s.quick || s.last != 0 && took > s.last*3/4
	s.last = took
}

// repeatCheckpoints ends with the primary, for whose remaining pages clients will wait. The nodes take turns, because etcd may share
// their disks, and two saturated voters would cost the write lease.
func (p *preparation) repeatCheckpoints(ctx context.Context) {
	primary, target := series{quick: quickCheckpoint}, series{quick: quickRestartpoint}
	for !primary.isDone {
		start := time.Now()
		took, ok := p.checkpointOn(ctx, p.from)
		if !ok {
			return
		}
		p.waitForReplay(ctx, recheckTimeout) // a restartpoint needs a newly replayed checkpoint record
		target.isDone = target.isDone || p.skipTarget || !p.hasTimeFor(ctx, took)
		if target.isDone || !p.isArchived(ctx) {
			primary.record(time.Since(start))
			continue
		}
		// No standby becomes synchronous until the new primary has written its dirty pages.
		p.steps.Detail("checkpoint on %s, so that it gets a synchronous replica quickly", p.to.Name)
		took, ok = p.checkpointOn(ctx, p.to)
		p.skipTarget = !ok
		target.record(took)
		primary.last = 0 // its next checkpoint also has the pages that changed meanwhile
		primary.record(time.Since(start))
	}
}

// hasTimeFor reports whether the target may begin a checkpoint like the primary's. An abandoned one would slow the promotion.
func (p *preparation) hasTimeFor(ctx context.Context, checkpoint time.Duration) bool {
	if deadline, limited := ctx.Deadline(); limited {
		return checkpoint < time.Until(deadline)
	}
	return !p.isHurried || checkpoint < longCheckpoint
}

func (p *preparation) checkpointOn(ctx context.Context, m cluster.Member) (took time.Duration, ok bool) {
	start := time.Now()
	err := stall.Run(ctx, checkpointStallLimit, func(ctx context.Context) error { return p.checkpoint(ctx, m) })
	took = time.Since(start)
	stall.Advance(ctx) // the step is over either way
	switch {
	case err != nil:
		p.steps.Report("continuing without a checkpoint on %s: %v", m.Name, err)
	case took >= quickRestartpoint:
		p.steps.Report("a checkpoint on %s took %s; clients can still write", m.Name, took.Round(time.Second))
	}
	return took, err == nil
}

// waitForReplay waits for one interval and, unless time is short, for more while the target's backlog shrinks.
func (p *preparation) waitForReplay(ctx context.Context, interval time.Duration) {
	if p.isHurried {
		interval = min(interval, hurriedWait)
	}
	_, hasDeadline := ctx.Deadline()
	for before := uint64(math.MaxUint64); !p.skipTarget; before = p.replay.Backlog {
		p.catchUpFor(ctx, interval)
		stall.Advance(ctx)
		isBehind := p.replay.Backlog > NegligibleBacklog && !p.replay.Paused
		if !isBehind || p.isHurried || hasDeadline || p.replay.Backlog >= before {
			return
		}
	}
}

func (p *preparation) catchUpFor(ctx context.Context, limit time.Duration) {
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

// awaitBackInSync waits for target if the primary has lost its synchronous standby, as it does when the checkpoints overload target.
// In any other state, Patroni decides.
func awaitBackInSync(ctx context.Context, n *node.Node, steps ops.Steps, primary, target string) error {
	l, err := n.Leadership(ctx)
	hasLostStandby := err == nil && l.View.Leader == primary && len(l.View.Sync.Standbys) == 0
	if !hasLostStandby {
		return nil
	}
	patience, cancel := context.WithTimeout(ctx, backInSyncTimeout)
	defer cancel()
	leader, err := awaitEligible(ctx, patience, n, steps, target)
	if leader == primary && errors.Is(err, cluster.ErrConflict) {
		return cluster.Errorf(cluster.CodeConflict, "%v; "+repeatWhenInSync, err, target)
	}
	return err
}
