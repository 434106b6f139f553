package hostevents

import (
	"context"
	"errors"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/gate/kernel"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
)

const (
	observeTimeout = 15 * time.Second
	// retryDelay separates failed switchovers, each of which may close sessions.
	retryDelay = 30 * time.Second
)

// Deps holds the daemon's components that a response uses. Programs and Kernel are nil on a witness.
type Deps struct {
	Runner   *ops.Runner
	Programs *programs.Manager
	Kernel   *kernel.Kernel
}

// responder is the job that acts on the notices.
type responder struct {
	*Manager
	Deps
	routesReset   bool // HAProxy is known to avoid no node
	undone        bool // the setting is off, and no response is left
	lastLine      string
	switchFailure string
	retryAt       time.Time
}

// applies remains true after a start and after the setting is turned off, until a pass has undone every response.
func (r *responder) applies() bool {
	return r.n.World().SettingsRev != 0 && (r.isEnabled() || !r.undone)
}

func (r *responder) run(ctx context.Context) error {
	isOff := !r.isEnabled() && r.Current() == nil
	err := r.runPass(ctx)
	r.n.ProblemContext(ctx, api.CodeHostEvent, err)
	r.undone = isOff && err == nil && (r.Programs == nil || r.routesReset)
	return nil
}

func (r *responder) runPass(ctx context.Context) error {
	o, healthy := r.observe(ctx)
	if ctx.Err() != nil {
		return ctx.Err() // the observation is incomplete
	}
	var d decision
	r.update(func(s *state) {
		o.leftAt, o.sessionsClosed = s.LeftAt, s.SessionsClosed
		d = decideNotice(o)
		r.decision, r.healthy = d, healthy
		if !d.leavePool {
			s.LeftAt, s.SessionsClosed = time.Time{}, false
		} else if s.LeftAt.IsZero() {
			s.LeftAt = o.now
		}
	})
	err := r.route(ctx, o, d.leavePool)
	line := ""
	if e := o.self.event; e != nil && !e.OtherVM {
		e.Response = d.text
		line = e.Describe(o.self.name)
	}
	switch {
	case line == r.lastLine, d.warn: // a warning is recorded as a condition
	case line == "":
		r.record("the host event of " + o.self.name + " has ended")
	default:
		r.record(line)
	}
	r.lastLine = line
	switch {
	case d.warn:
		return errors.New(line)
	case d.switchOver:
		r.switchOver(ctx, o.self.event.NotBefore)
	case d.closeSessions && err == nil:
		err = r.closeSessions(ctx, o.leftAt.Add(probeDelay))
		r.update(func(s *state) { s.SessionsClosed = err == nil })
	}
	return err
}

func (r *responder) observe(ctx context.Context) (o observation, healthy bool) {
	o = observation{now: time.Now(), self: r.self(), peers: r.peers()}
	if !isDue(o.self.event, o.now) {
		return o, false
	}
	ctx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()
	s := r.n.Status(ctx) // also refreshes the peers' reports
	o.primary, o.peers = s.Leader, r.peers()
	for _, m := range s.Members {
		if m.Name == o.self.name {
			o.etcdLeader = m.EtcdLeader
		} else if i := slices.IndexFunc(o.peers, func(p member) bool { return p.name == m.Name }); i >= 0 {
			o.peers[i].serving = m.Reachable && m.Maintenance == nil
		}
	}
	if o.primary == o.self.name {
		if err := r.checkSwitchover(ctx); err != nil {
			o.blocker = err.Error()
		}
	}
	o.now = time.Now()
	return o, s.FitForMaintenance()
}

func (r *responder) checkSwitchover(ctx context.Context) error {
	if time.Now().Before(r.retryAt) {
		return errors.New(r.switchFailure)
	}
	if err := r.Runner.CheckUrgent(ctx); err != nil {
		return err
	}
	o, _, err := switchover.Observe(ctx, r.n)
	if err == nil && o.Leader == r.n.Config.Name { // the status lags behind a switchover
		o.Urgent = true
		_, err = switchover.Decide(o, "")
	}
	return err
}

func (r *responder) switchOver(ctx context.Context, notBefore time.Time) {
	spec := ops.Implement(api.OpSwitchover, ops.Lock|ops.Urgent|ops.DataNode, nil,
		func(ctx context.Context, n *node.Node, run *ops.Run, _ api.SwitchoverRequest) (any, error) {
			// If the role has moved meanwhile, a switchover would bring it back to this host.
			if l, err := n.Leadership(ctx); err != nil || l.Serving() != n.Config.Name {
				return nil, err
			}
			if verdict := switchover.JudgeDeadline(ctx, n, notBefore); verdict != "" && time.Now().Before(notBefore) {
				r.record("switching over before the host event; " + verdict)
			}
			ctx, cancel := n.WhileWorking(ctx, ops.QuickStallLimit) // leaves time for another attempt
			defer cancel()
			return switchover.ExecuteUrgent(ctx, n, run, "")
		})
	// The checkpoints get half of the timeout.
	timeout := max(time.Until(notBefore), shortNotice)
	req := api.OperationRequest{ID: "host-event", Actor: api.ActorPgha, Timeout: timeout}
	if result := r.Runner.Do(ctx, spec, req, func(api.OperationLine) {}); result.Error != nil {
		r.switchFailure, r.retryAt = result.Error.Error(), time.Now().Add(retryDelay)
	}
	r.n.Wake()
}

// route tells HAProxy which nodes to avoid. It repeats that in each pass, because a restarted HAProxy loads an older state.
func (r *responder) route(ctx context.Context, o observation, leavePool bool) error {
	enabled := r.isEnabled()
	if r.Programs == nil || !enabled && r.routesReset {
		return nil
	}
	avoid := map[string]bool{}
	for _, name := range slices.DeleteFunc(r.n.DataNodes(), r.n.InOtherSite) {
		avoid[name] = slices.ContainsFunc(o.peers, func(p member) bool { return p.name == name && p.event != nil && p.event.OutOfPool })
	}
	avoid[o.self.name] = leavePool
	err := r.Programs.Runtime.AvoidReplicas(ctx, avoid)
	r.routesReset = !enabled && err == nil
	if enabled {
		err = errors.Join(err, r.Programs.Runtime.LeavePool(ctx, leavePool))
	}
	if !leavePool {
		return nil // an HAProxy that is down or not yet reloaded has its own condition
	}
	return err
}
