package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/switchover"
)

// Just before its PostgreSQL is stopped on purpose, a primary's node holds new
// connections back in the kernel, where every HAProxy's attempts end, and lets the
// sessions that are there come to an end. Patroni says when: it needs some tenths
// of a second between being asked and stopping, in which clients go on. See
// docs/design.md.

const (
	// plannedFor is for how long Patroni may take until it stops PostgreSQL. It writes
	// a checkpoint first.
	plannedFor = switchover.CheckpointTimeout + switchover.HeldFor
	// longTransaction is what others need not wait for: it has its time before new
	// connections are held.
	longTransaction = 300 * time.Millisecond
	// longestHold is for how long those who connect wait for a transaction that began
	// just before.
	longestHold = 5 * time.Second
	// shortSession is how long a session lasts at the most that is there for one
	// transaction. An older one between two transactions is a pool's.
	shortSession = time.Second
	// shortIdle is how long one that is there for one transaction is idle at the
	// most: the time of a question and its answer.
	shortIdle = 100 * time.Millisecond

	drainPoll = 20 * time.Millisecond
	// drainQuiet is how often in a row nobody must be seen: an attempt that was just
	// let through may still be on its way.
	drainQuiet = 2
)

// plannedStop is an end of PostgreSQL that somebody is about to ask Patroni for.
type plannedStop struct {
	drain  time.Duration
	began  time.Time
	result atomic.Pointer[switchover.HoldResult] // once Patroni has come to it
}

// drainSession is a client's session as decideDrain looks at it.
type drainSession struct {
	pid         int
	local       bool          // over PostgreSQL's own socket
	connecting  bool          // PostgreSQL does not know yet whose it is
	busy        bool          // in a transaction
	fresh       bool          // it has asked nothing yet
	transaction time.Duration // how long it has lasted
	age         time.Duration // of the session
	idle        time.Duration // since its last transaction
}

// drainObservation is what decideDrain looks at.
type drainObservation struct {
	sessions []drainSession
	drain    time.Duration // how long an open transaction may go on
	began    time.Duration // since the hand-over began
	held     bool          // new connections are held
	holding  time.Duration // for how long
}

// decideDrain says which sessions to end now, how many have to be waited for, and
// how many are not waited for any longer.
func decideDrain(o drainObservation) (end []int, wait, open int) {
	for _, s := range o.sessions {
		switch {
		case s.busy && (min(s.transaction, o.began) >= o.drain || o.holding >= longestHold):
			open++ // it has had its time
		case s.busy && (o.held || s.transaction >= longTransaction):
			wait++
		case !o.held, s.busy, s.local:
		case s.connecting && o.holding < shortSession:
			wait++
		case s.connecting: // it may never say who it is
		case s.fresh && s.idle < shortSession: // its first transaction is on its way, from a busy host
			wait++
		case s.age >= shortSession || s.idle >= shortIdle:
			end = append(end, s.pid)
			wait++
		default: // its one transaction is just over
			wait++
		}
	}
	return end, wait, open
}

// A session in an unknown state, where track_activities is off, counts as busy. Who is
// still logging in is "starting" from PostgreSQL 18 on, and not listed before.
const drainQuery = `SELECT pid, backend_type = 'client backend', COALESCE(host(client_addr), ''), COALESCE(client_port, 0), COALESCE(state, ''),
	EXTRACT(EPOCH FROM clock_timestamp() - COALESCE(xact_start, backend_start))::float8, EXTRACT(EPOCH FROM clock_timestamp() - backend_start)::float8,
	EXTRACT(EPOCH FROM clock_timestamp() - COALESCE(state_change, backend_start))::float8, COALESCE(query, '') = ''
	FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND client_port IS NOT NULL`

// drainSessions lists the clients of this node's PostgreSQL.
func (g *Keeper) drainSessions(ctx context.Context, c *pgx.Conn) ([]drainSession, error) {
	// Sockets first: one that PostgreSQL comes to know in between is known then.
	sockets, err := g.Kernel.Clients(ctx)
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
		if err := rows.Scan(&s.pid, &client, &host, &port, &state, &transaction, &age, &idle, &s.fresh); err != nil {
			return nil, fmt.Errorf("list sessions: %w", err)
		}
		s.doing(state)
		if a, err := netip.ParseAddr(host); err == nil {
			known[netip.AddrPortFrom(a.Unmap(), uint16(port))] = true
		} else {
			s.local = true
		}
		if client {
			s.transaction, s.age, s.idle = seconds(transaction), seconds(age), seconds(idle)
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

// doing takes the state that PostgreSQL gives a session.
func (s *drainSession) doing(state string) {
	s.connecting = state == "starting"
	s.busy = state != "idle" && !s.connecting
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// Hold waits until no transaction is left that takes long, while everything
// goes on, and has new connections be held as soon as Patroni is about to stop
// PostgreSQL.
func (g *Keeper) Hold(ctx context.Context, req switchover.HoldRequest) (none node.None, err error) {
	if !g.Gate.Status().Self {
		return none, cluster.Refusal(cluster.CodeConflict, "%s is not the primary", g.n.Config.Name)
	}
	p := &plannedStop{drain: req.Drain, began: time.Now()}
	err = g.withPostgres(ctx, func(c *pgx.Conn) error {
		_, err := g.drain(ctx, c, p, false)
		return err
	})
	if err == nil {
		g.planned.Store(p)
	}
	return none, err
}

// quiesce is asked by Patroni, which waits for the answer before it stops
// PostgreSQL. It holds new connections and returns when the sessions have ended.
// A stop that nobody has announced is not delayed.
func (g *Keeper) quiesce(ctx context.Context, c *pgx.Conn) error {
	p := g.planned.Load()
	if p == nil || p.result.Load() != nil || time.Since(p.began) > p.drain+plannedFor || !g.Gate.Status().Self {
		return nil
	}
	// PgBouncer needs up to a third of a second, in which clients go on: the second
	// time there is next to nothing left to close.
	g.host.Programs.EmptyPoolers(ctx)
	if err := g.Kernel.Hold(ctx, longestHold+switchover.HeldFor); err != nil {
		return err
	}
	g.host.Programs.EmptyPoolers(ctx)
	r, err := g.drain(ctx, c, p, true)
	if err != nil {
		return errors.Join(err, g.letGo(ctx))
	}
	p.result.Store(&r)
	go g.letGoWhenMoved()
	return nil
}

// drain waits for this node's clients: for those whose transactions take long, or
// for all once new connections are held.
func (g *Keeper) drain(ctx context.Context, c *pgx.Conn, p *plannedStop, held bool) (r switchover.HoldResult, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, p.drain+shortSession+switchover.HeldFor, errors.New("the sessions have not ended in time"))
	defer cancel()
	o := drainObservation{drain: p.drain, held: held}
	began, quiet := time.Now(), 0
	ended := map[int]bool{}
	for {
		if o.sessions, err = g.drainSessions(ctx, c); err != nil {
			return r, err
		}
		o.began = time.Since(p.began)
		if held {
			o.holding = time.Since(began)
		}
		end, wait, open := decideDrain(o)
		if len(end) > 0 {
			// As the administrator's command that it is: 57P01, upon which pools connect
			// again. Whoever has begun a transaction meanwhile is left alone.
			if _, err := c.Exec(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = ANY($1) AND state = 'idle'", end); err != nil {
				return r, fmt.Errorf("end idle sessions: %w", err)
			}
			for _, pid := range end {
				ended[pid] = true
			}
		}
		if wait > 0 {
			quiet = 0
		} else if quiet++; !held || quiet >= drainQuiet {
			r.Ended, r.Open, r.Held = len(ended), open, o.holding
			return r, nil
		}
		if !node.Sleep(ctx, drainPoll) {
			return r, fmt.Errorf("wait for open transactions: %w", context.Cause(ctx))
		}
	}
}

// letGoWhenMoved lets go as soon as another node is the primary: connections to
// this one are a replica's again.
func (g *Keeper) letGoWhenMoved() {
	ctx, cancel := context.WithTimeout(context.Background(), switchover.HeldFor)
	defer cancel()
	for g.Gate.Status().Self && node.Sleep(ctx, 50*time.Millisecond) {
	}
	_ = g.letGo(ctx)
}

func (g *Keeper) letGo(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	return g.Kernel.LetGo(ctx)
}

// LetGo ends what Hold has prepared, and says what came of it.
func (g *Keeper) LetGo(ctx context.Context) (switchover.HoldResult, error) {
	var r switchover.HoldResult
	if p := g.planned.Swap(nil); p != nil {
		if held := p.result.Load(); held != nil {
			r = *held
		}
	}
	err := g.letGo(ctx)
	if g.Gate.Status().Self { // who asked does not wait for a node that is away
		go g.host.Programs.FillPoolers(context.WithoutCancel(ctx))
	}
	return r, err
}
