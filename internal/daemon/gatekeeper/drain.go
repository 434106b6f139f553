package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/maintain"
)

// Just before a planned stop of PostgreSQL, the primary holds new connections in its kernel, which covers every HAProxy, and
// drains the existing sessions. Patroni triggers this, because it needs some tenths of a second between the request and the stop,
// during which clients can continue. See docs/design/architecture.md.

const (
	// plannedStopTimeout is how long Patroni may take to stop PostgreSQL, unless the checkpoint that it writes first advances.
	plannedStopTimeout = switchover.CheckpointStallLimit + switchover.HoldTimeout
	// longTransaction is the age from which a transaction is drained before the hold, so that other clients need not wait for it.
	longTransaction = 300 * time.Millisecond
	// maxHold limits how long new connections wait for a transaction that began just before the hold.
	maxHold = 5 * time.Second
	// maxOneShotAge is the longest lifetime of a single-transaction session. An older idle session belongs to a pool.
	maxOneShotAge = time.Second
	// maxOneShotIdle is the longest idle time of a single-transaction session: one round trip.
	maxOneShotIdle = 100 * time.Millisecond

	drainPollInterval = 20 * time.Millisecond
	// minEmptyPolls is how many consecutive polls must find no client to wait for. A connection that just passed may still be in flight.
	minEmptyPolls = 2
)

// plannedStop is a PostgreSQL stop that is about to be requested from Patroni.
type plannedStop struct {
	drainTimeout time.Duration
	startedAt    time.Time
	expired      func() error                          // not nil once a stop is too late to be the planned one
	forget       func()                                // ends the timer behind expired
	syncFloating func() netip.Addr                     // see Keeper.PrepareStop
	heldAt       time.Time                             // valid once result is set
	result       atomic.Pointer[switchover.HoldResult] // set once Patroni's hook has run
}

// drainSession is a client session as seen by decideDrain.
type drainSession struct {
	pid        int
	local      bool // on the Unix socket
	connecting bool // not yet logged in
	busy       bool // in a transaction
	fresh      bool // has sent no query yet
	chained    bool // has begun another transaction since new connections are held
	txStart    time.Time
	txAge      time.Duration
	age        time.Duration // of the session
	idle       time.Duration // since its last transaction
}

// drainObservation is the input of decideDrain.
type drainObservation struct {
	sessions     []drainSession
	drainTimeout time.Duration // how long an open transaction may continue
	elapsed      time.Duration // since the switchover began
	held         bool          // new connections are held
	heldFor      time.Duration
}

// decideDrain returns the PIDs to terminate, the number of sessions to wait for, and the number that are no longer waited for.
func decideDrain(o drainObservation) (terminate []int, wait, overdue int) {
	for _, s := range o.sessions {
		isOutOfTime := min(s.txAge, o.elapsed) >= o.drainTimeout || o.heldFor >= maxHold
		isFromPool := s.age >= maxOneShotAge
		switch {
		case s.busy && isOutOfTime:
			overdue++
		case s.chained && !s.local && isFromPool: // begins one transaction after another, and may never be seen idle
			terminate = append(terminate, s.pid)
			wait++
		case s.busy && (o.held || s.txAge >= longTransaction):
			wait++
		case !o.held, s.busy: // ignored: before new connections are held, only long transactions are waited for
		case s.local: // ignored: an idle session on the Unix socket
		case s.connecting && o.heldFor < maxOneShotAge:
			wait++
		case s.connecting: // no longer waited for, because it may never log in
		case s.fresh && s.idle < maxOneShotAge: // its first transaction may be in flight from a busy host
			wait++
		case isFromPool || s.idle >= maxOneShotIdle:
			terminate = append(terminate, s.pid)
			wait++
		default: // has just finished its only transaction
			wait++
		}
	}
	return terminate, wait, overdue
}

// drainQuery lists the sessions for listSessions. A session in an unknown state (track_activities is off) counts as busy. A session
// that is still logging in is "starting" in PostgreSQL 18 and later, and unlisted in older versions.
const drainQuery = `SELECT pid, backend_type = 'client backend', COALESCE(host(client_addr), ''), COALESCE(client_port, 0), COALESCE(state, ''),
	EXTRACT(EPOCH FROM clock_timestamp() - COALESCE(xact_start, backend_start))::float8, EXTRACT(EPOCH FROM clock_timestamp() - backend_start)::float8,
	EXTRACT(EPOCH FROM clock_timestamp() - COALESCE(state_change, backend_start))::float8, COALESCE(query, '') = '',
	COALESCE(xact_start, backend_start)
	FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND client_port IS NOT NULL
	AND (client_addr IS NOT NULL OR application_name <> '` + maintain.AnalyzeSession + `')`

// listSessions lists the client sessions of the local PostgreSQL.
func (k *Keeper) listSessions(ctx context.Context, c *pgx.Conn) ([]drainSession, error) {
	// List sockets first, so that a session that logs in between the two listings is recognized.
	sockets, err := k.Kernel.Clients(ctx)
	if err != nil {
		return nil, err
	}
	rows, err := c.Query(ctx, drainQuery)
	if err != nil {
		return nil, fmt.Errorf("list sessions: %w", err)
	}
	defer rows.Close()
	var out []drainSession
	known := map[netip.AddrPort]bool{}
	for rows.Next() {
		var s drainSession
		var client bool
		var host, state string
		var port int
		var transaction, age, idle float64
		if err := rows.Scan(&s.pid, &client, &host, &port, &state, &transaction, &age, &idle, &s.fresh, &s.txStart); err != nil {
			return nil, fmt.Errorf("list sessions: %w", err)
		}
		s.setState(state)
		if a, err := netip.ParseAddr(host); err == nil {
			known[netip.AddrPortFrom(a.Unmap(), uint16(port))] = true
		} else {
			s.local = true
		}
		if client {
			s.txAge, s.age, s.idle = seconds(transaction), seconds(age), seconds(idle)
			out = append(out, s)
		}
	}
	if err := rows.Err(); err != nil {
		return nil, fmt.Errorf("list sessions: %w", err)
	}
	for _, a := range sockets {
		if !known[a] {
			out = append(out, drainSession{connecting: true})
		}
	}
	return out, nil
}

// setState applies pg_stat_activity.state.
func (s *drainSession) setState(state string) {
	s.connecting = state == "starting"
	s.busy = state != "idle" && !s.connecting
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// PrepareStop waits for long transactions without blocking clients, and arranges for new connections to be held when Patroni is
// about to stop PostgreSQL. syncFloating applies the gate's status to the floating address and returns the address, if any.
func (k *Keeper) PrepareStop(ctx context.Context, req switchover.HoldRequest, syncFloating func() netip.Addr) (none node.None, err error) {
	if !k.n.HoldsLease() {
		return none, cluster.Errorf(cluster.CodeConflict, "%s is not the primary", k.n.Config.Name)
	}
	k.pauseBypass(ctx, req.Drain+plannedStopTimeout)
	p := &plannedStop{drainTimeout: req.Drain, startedAt: time.Now(), syncFloating: syncFloating}
	err = k.withPostgres(ctx, func(c *pgx.Conn) error {
		_, err := k.drain(ctx, c, p, false)
		return err
	})
	if err == nil {
		validity, cancel := k.n.WhileWorking(context.Background(), plannedStopTimeout, k.n.Config.Name) // outlives the request
		p.expired, p.forget = validity.Err, cancel
		k.planned.Store(p)
	}
	return none, err
}

// quiesce holds new connections and returns when the sessions are drained. Patroni waits for it before stopping PostgreSQL. An
// unannounced stop is not delayed.
func (k *Keeper) quiesce(ctx context.Context, c *pgx.Conn) error {
	p := k.planned.Load()
	awaitsDrain := p != nil && p.result.Load() == nil && p.expired() == nil
	if !awaitsDrain || !k.n.HoldsLease() {
		return nil
	}
	// Busy clients may have begun another segment since the checkpoint.
	maintain.FillSegment(ctx, k.n.Log, k.n.ConnectLocalPostgres)
	k.holdFloating(ctx, p)
	// PgBouncer needs up to a third of a second, so empty it once while clients still run. The second call has almost nothing
	// left to close.
	k.deps.Programs.DrainPoolers(ctx)
	if err := k.Kernel.HoldConnections(ctx, maxHold+switchover.HoldTimeout); err != nil {
		return err
	}
	p.heldAt = time.Now()
	k.announceHold(ctx, k.Gate.Status().Epoch)
	k.deps.Programs.DrainPoolers(ctx)
	r, err := k.drain(ctx, c, p, true)
	if err != nil {
		return errors.Join(err, k.releaseConnections(ctx))
	}
	p.result.Store(&r)
	go k.releaseAfterSwitchover()
	return nil
}

// drain waits for long transactions or, once new connections are held, for all clients.
func (k *Keeper) drain(ctx context.Context, c *pgx.Conn, p *plannedStop, held bool) (r switchover.HoldResult, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, p.drainTimeout+maxOneShotAge+switchover.HoldTimeout,
		errors.New("the sessions did not finish in time"))
	defer cancel()
	o := drainObservation{drainTimeout: p.drainTimeout, held: held}
	start, emptyPolls := time.Now(), 0
	terminated, firstTx := map[int]bool{}, map[int]time.Time{}
	for {
		o.sessions, err = k.listSessions(ctx, c)
		if err != nil {
			return r, err
		}
		o.elapsed = time.Since(p.startedAt)
		var chained []int
		if held {
			o.heldFor, chained = time.Since(start), markChained(o.sessions, firstTx)
		}
		terminate, wait, overdue := decideDrain(o)
		nextPoll := time.Now().Add(drainPollInterval)
		for _, pid := range terminate {
			terminated[pid] = true
		}
		if err := terminateDrained(ctx, c, terminate, chained, nextPoll); err != nil {
			return r, err
		}
		if wait > 0 {
			emptyPolls = 0
		} else {
			emptyPolls++
		}
		if wait == 0 && (!held || emptyPolls >= minEmptyPolls) {
			r.Ended, r.Open, r.Held = len(terminated), overdue, o.heldFor
			return r, nil
		}
		if !poll.Sleep(ctx, time.Until(nextPoll)) {
			return r, fmt.Errorf("wait for open transactions: %w", context.Cause(ctx))
		}
	}
}

// markChained marks and returns the sessions whose transaction is not the first that firstTx has recorded for them.
func markChained(sessions []drainSession, firstTx map[int]time.Time) (pids []int) {
	for i, s := range sessions {
		switch first, seen := firstTx[s.pid]; {
		case !s.busy, s.fresh: // nothing to record: no transaction, or only that of the login
		case !seen:
			firstTx[s.pid] = s.txStart
		case !first.Equal(s.txStart):
			sessions[i].chained, pids = true, append(pids, s.pid)
		}
	}
	return pids
}

// terminateDrainedSQL spares a session that has begun a transaction meanwhile. It spares a chained session only while that may be
// committing, because its client would not learn the outcome. pg_stat_activity is read once, and sessions advance while others are
// signalled, so the subquery reads the current wait event. A statement that has just begun may be a write without an ID yet.
const terminateDrainedSQL = `SELECT pid FROM pg_stat_activity a WHERE CASE WHEN pid <> ALL($1) THEN false
	WHEN (state = 'idle' OR pid = ANY($2)) AND (SELECT wait_event = 'ClientRead' OR wait_event_type = 'Lock'
		OR state = 'active' AND backend_xid IS NULL AND query_start < now() - interval '20 ms' AND COALESCE(wait_event, '') !~* '^(SyncRep|WAL)'
		FROM pg_stat_get_activity(a.pid))
	THEN NOT pg_terminate_backend(pid) ELSE true END`

// terminateDrained retries spared sessions until the deadline, because a busy client is idle only for one round trip. Clients
// get 57P01 (admin_shutdown), on which pools reconnect.
func terminateDrained(ctx context.Context, c *pgx.Conn, pids, chained []int, deadline time.Time) (err error) {
	for len(pids) > 0 {
		rows, _ := c.Query(ctx, terminateDrainedSQL, pids, chained) // CollectRows returns the error
		if pids, err = pgx.CollectRows(rows, pgx.RowTo[int]); err != nil {
			return fmt.Errorf("terminate idle sessions: %w", err)
		}
		if time.Now().After(deadline) {
			break
		}
	}
	return nil
}

// releaseAfterSwitchover releases the hold as soon as another node is the primary, because new connections are then meant for a replica.
func (k *Keeper) releaseAfterSwitchover() {
	ctx, cancel := context.WithTimeout(context.Background(), switchover.HoldTimeout)
	defer cancel()
	poll.Holds(ctx, 50*time.Millisecond, 0, func() bool { return !k.n.HoldsLease() })
	_ = k.releaseConnections(ctx)
}

func (k *Keeper) releaseConnections(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	return k.Kernel.ReleaseConnections(ctx)
}

// ReleaseHold undoes PrepareStop and returns the result of the drain.
func (k *Keeper) ReleaseHold(ctx context.Context) (switchover.HoldResult, error) {
	var r switchover.HoldResult
	if p := k.planned.Swap(nil); p != nil {
		p.forget()
		go k.releaseFloating(p)
		if held := p.result.Load(); held != nil {
			r = *held
			r.Age = time.Since(p.heldAt)
		}
	}
	err := k.releaseConnections(ctx)
	k.pauseBypass(ctx, 0)
	if k.n.HoldsLease() { // asynchronous: the caller must not wait for an unreachable node
		k.announceHold(ctx, 0) // withdraws the notice
		go k.deps.Programs.ResumePoolers(context.WithoutCancel(ctx))
	}
	return r, err
}
