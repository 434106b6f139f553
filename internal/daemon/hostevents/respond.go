package hostevents

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/gate/kernel"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
)

const (
	observeTimeout = 15 * time.Second
	// retryDelay separates failed switchovers, each of which may close sessions.
	retryDelay = 30 * time.Second
)

// Host holds the daemon's components that a response uses. Programs and Kernel are nil on a witness.
type Host struct {
	Runner   *ops.Runner
	Programs *programs.Manager
	Kernel   *kernel.Kernel
}

// responder holds the state of Respond between passes.
type responder struct {
	*Manager
	Host
	routesReset   bool // HAProxy is known to avoid no node
	lastLine      string
	switchFailure string
	retryAt       time.Time
}

// Respond acts on the notices until ctx is done.
func (m *Manager) Respond(ctx context.Context, host Host) error {
	r := responder{Manager: m, Host: host}
	for node.WaitTick(ctx, interval) {
		if m.n.World().SettingsRev != 0 {
			m.n.ProblemContext(ctx, api.CodeHostEvent, r.runPass(ctx))
		}
	}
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
	c, err := r.n.Etcd()
	if err != nil {
		return err
	}
	lock, err := c.Get(ctx, ops.LockKey(r.n))
	if err != nil {
		return err
	}
	if lock.Count > 0 {
		return errors.New("another operation is running")
	}
	o, _, err := switchover.Observe(ctx, r.n)
	if err == nil && o.Leader == r.n.Config.Name { // the status lags behind a switchover
		o.Urgent = true
		_, err = switchover.Decide(o, "")
	}
	return err
}

func (r *responder) switchOver(ctx context.Context, notBefore time.Time) {
	spec := ops.Implement(api.OpSwitchover, ops.Lock|ops.DataNode, nil,
		func(ctx context.Context, n *node.Node, run *ops.Run, _ api.SwitchoverRequest) (any, error) {
			// If the role has moved meanwhile, a switchover would bring it back to this host.
			if l, err := n.Leadership(ctx); err != nil || l.Serving() != n.Config.Name {
				return nil, err
			}
			return switchover.ExecuteUrgent(ctx, n, run, "")
		})
	// The checkpoint gets half of the timeout.
	timeout := min(max(time.Until(notBefore), shortNotice), switchover.CheckpointTimeout)
	req := api.OperationRequest{ID: "host-event", Actor: api.ActorPgha, Timeout: timeout}
	if result := r.Runner.Do(ctx, spec, req, func(api.OperationLine) {}); result.Error != nil {
		r.switchFailure, r.retryAt = result.Error.Error(), time.Now().Add(retryDelay)
	}
	r.n.Wake()
}

// route tells HAProxy which nodes to avoid. It repeats that in each pass, because a restarted HAProxy loads an older state.
func (r *responder) route(ctx context.Context, o observation, leavePool bool) error {
	enabled := r.n.World().Settings.HostEvents != ""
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

// A load balancer keeps established sessions. A switchover closes neither pooled sessions nor, if the notice is for a replica,
// any session at all.

const drainPollInterval = 50 * time.Millisecond

type closeRequest struct {
	Addr netip.Addr `json:"address"` // of the host that will be interrupted
	// MinAge spares clients that have reconnected to that host, and so do not follow the load balancer.
	MinAge time.Duration `json:"min_age"`
}

var closeTask = node.Task[closeRequest, node.None]{Name: "close-host-sessions", Timeout: 90 * time.Second, Urgent: true}

// closeSQL returns one row for each session through or on the host. Backups and pgha's operations use the spared roles.
const closeSQL = `SELECT CASE WHEN state = 'idle' THEN pg_terminate_backend(pid) END FROM pg_stat_activity
	WHERE backend_type = 'client backend' AND client_addr IS NOT NULL AND (client_addr = $1 OR $2) AND backend_start < $3
	AND usename <> ALL($4)`

// registerTasks serves the requests of a node that has a notice.
func (m *Manager) registerTasks() {
	closeTask.Register(m.n, func(ctx context.Context, req closeRequest) (none node.None, err error) {
		before := time.Now().Add(-req.MinAge)
		c, err := m.n.ConnectLocalPostgres(ctx)
		if err != nil {
			return none, err
		}
		defer func() { _ = c.Close(ctx) }()
		return none, m.drain(ctx, func() (int, error) {
			tag, err := c.Exec(ctx, closeSQL, req.Addr, req.Addr == m.n.Config.Address, before,
				[]string{patroni.Superuser, patroni.RewindUser})
			return int(tag.RowsAffected()), err
		})
	})
}

// drain repeats closeIdle until it finds no session. A transaction that outlasts the drain time is left to wait through the pause.
func (m *Manager) drain(ctx context.Context, closeIdle func() (found int, err error)) error {
	deadline := time.Now().Add(m.n.World().Settings.DrainFor(config.DefaultDrain))
	for {
		if found, err := closeIdle(); err != nil || found == 0 || time.Now().After(deadline) {
			return err
		}
		if !poll.Sleep(ctx, drainPollInterval) {
			return ctx.Err()
		}
	}
}

// closeSessions closes the idle sessions that depend on this host and began before the given time.
func (r *responder) closeSessions(ctx context.Context, before time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, 2*closeTask.Timeout)
	defer cancel()
	if err := r.drain(ctx, r.Programs.PoolerClientCloser(ctx, r.Kernel)); err != nil {
		return fmt.Errorf("close the pooler's idle sessions: %w", err)
	}
	for name, result := range closeTask.RunOnAll(ctx, r.n, closeRequest{Addr: r.n.Config.Address, MinAge: time.Since(before)}) {
		// A replica that is down or restarting has no sessions.
		if result.Err != nil && name == r.n.World().View.Leader {
			return fmt.Errorf("close idle sessions on %s: %w", name, result.Err)
		}
	}
	return nil
}
