package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/internal/lab/testbed"
	"pgha/tests/faults"
)

const (
	// visitors is how many clients come through the HAProxies of all data nodes, and
	// visitorEvery how often each of them does: together they connect every 62 ms.
	// Many seldom rather than few often, as one that waits for an answer misses its
	// turns, and a gap would tell of the patience of few.
	visitors     = 48
	visitorEvery = 3 * time.Second
	// visitorPatience is the connect_timeout that the README gives to applications.
	visitorPatience = 3 * time.Second
	// proberPause is that of the client inside each data node that holds a session
	// with PostgreSQL itself: it shows a second primary that nobody is led to.
	proberPause = 100 * time.Millisecond

	// patience bounds each wait; a cluster that is not whole by then stays broken.
	patience = 4 * time.Minute
)

// crowd is what works on a cluster during a run.
type crowd struct {
	history *faults.History
	clients []*faults.Client
	nodes   []string // by way of which they come
}

func (c *cluster) startCrowd(ctx context.Context) (*crowd, error) {
	w := &crowd{history: faults.NewHistory(), nodes: c.dataNodes()}
	n := cmp.Or(c.demand.visitors, visitors)
	add := func(name string, t faults.Target) {
		w.clients = append(w.clients, faults.StartClient(name, t, w.history, &c.ids, uint64(len(w.clients))))
	}
	// First, so that their sessions are as old as a pool's when something happens.
	for _, h := range w.nodes {
		prober, err := c.target(h, postgresPort, c.hosts().Host(h).Dial)
		if err != nil {
			w.stop()
			return nil, err
		}
		prober.Pause = proberPause
		add(h+" prober", prober)
	}
	for i := range n {
		h := w.nodes[i%len(w.nodes)]
		visitor, err := c.target(h, readWritePort, c.hosts().Dial)
		if err == nil {
			err = wait(ctx, visitorEvery/time.Duration(n))
		}
		if err == nil && c.demand.stay && i%atOnce == 0 { // all at once would be a storm before the fault
			err = w.settled(ctx, i)
		}
		if err != nil {
			w.stop()
			return nil, err
		}
		visitor.Visits, visitor.Patience, visitor.Config.ConnectTimeout = visitorEvery, visitorPatience, visitorPatience
		if c.demand.stay {
			visitor.Visits, visitor.Pause = 0, visitorEvery
		}
		add(fmt.Sprintf("%s visitor %d", h, i/len(w.nodes)+1), visitor)
	}
	return w, nil
}

func (w *crowd) stop() {
	var all sync.WaitGroup
	for _, c := range w.clients {
		all.Go(c.Stop)
	}
	all.Wait()
	w.clients = nil
}

// atOnce is how many sessions that stay are opened at a time.
const atOnce = 25

// settled waits until so many clients have had a write acknowledged.
func (w *crowd) settled(ctx context.Context, clients int) error {
	return testbed.Until(ctx, "sessions", func() error {
		got := map[string]bool{}
		for _, op := range w.history.Ops() {
			if op.Outcome == faults.Done {
				got[op.Client] = true
			}
		}
		if len(got) < clients {
			return fmt.Errorf("%d of %d clients have one", len(got), clients)
		}
		return nil
	})
}

// rate is how many writes of theirs are acknowledged in a second, and which part of
// the processors' time all takes. All have their turn once meanwhile.
func (w *crowd) rate(ctx context.Context) (writes, busy float64, err error) {
	from := w.history.Now()
	before, err := readProcessors()
	if err == nil {
		err = wait(ctx, visitorEvery)
	}
	if err != nil {
		return 0, 0, err
	}
	after, err := readProcessors()
	n := 0
	for _, op := range w.history.Ops() {
		if op.Routed && op.Outcome == faults.Done && op.Return >= from {
			n++
		}
	}
	return float64(n) / (w.history.Now() - from).Seconds(), after.since(before), err
}

// via says whether an operation came by way of a host.
func via(op faults.Op, host string) bool { return op.Routed && strings.HasPrefix(op.Client, host+" ") }

// served waits until a row is acknowledged by way of each data node that was sent
// from now on; any node is enough if one is asked for.
func (w *crowd) served(ctx context.Context, any bool) error {
	since := w.history.Now()
	return testbed.Until(ctx, "clients to be served", func() error {
		got, last := map[string]bool{}, ""
		for _, op := range w.history.Ops() {
			switch {
			case !op.Routed || op.Invoke < since:
			case op.Outcome == faults.Done:
				got[strings.Fields(op.Client)[0]] = true
			default:
				last = op.Err
			}
		}
		if want := len(w.nodes); len(got) < want && (!any || len(got) == 0) {
			return fmt.Errorf("they are by way of %d of %d hosts; last error: %s", len(got), want, last)
		}
		return nil
	})
}

// errNotServed says that clients were not served before anything was done to the
// cluster.
var errNotServed = errors.New("clients are not served without any fault")

// measure does a fault once and tells what clients have seen of it. A cluster that
// does not get over it is a result too.
func (c *cluster) measure(whole context.Context, f row) (Run, error) {
	within := cmp.Or(c.patience, patience)
	ctx, cancel := context.WithTimeoutCause(whole, within, fmt.Errorf("not within %s", within))
	defer cancel()
	primary, err := c.healthy(ctx)
	if err != nil {
		return Run{}, err
	}
	if c.async != f.async {
		if err := c.replicate(ctx, primary, !f.async); err != nil {
			return Run{}, err
		}
		c.async = f.async
		if primary, err = c.healthy(ctx); err != nil {
			return Run{}, err
		}
	}
	if c.instant || f.instant {
		if err := c.system.(*pghaSystem).beInstant(ctx, primary, f.instant); err != nil {
			return Run{}, err
		}
		c.instant = f.instant
		if primary, err = c.healthy(ctx); err != nil {
			return Run{}, err
		}
	}
	if f.before != nil {
		if err := f.before(ctx, c); err != nil {
			return Run{}, err
		}
	}
	if err := c.prepare(ctx, primary); err != nil {
		return Run{}, err
	}
	first := c.ids.Add(1)
	w, err := c.startCrowd(ctx)
	if err != nil {
		return Run{}, err
	}
	defer w.stop()
	if err := w.served(ctx, false); err != nil {
		return Run{}, fmt.Errorf("%w: %w", errNotServed, err)
	}
	r := Run{System: c.name, Row: f.name, Date: time.Now().UTC()}
	if c.demand.visitors > 0 {
		if r.Rate, r.Busy, err = w.rate(ctx); err != nil {
			return Run{}, err
		}
	}
	injected := w.history.Now()
	now, err := c.goThrough(ctx, w, f, primary)
	ended := w.history.Now()
	w.stop()
	var have map[int64]bool
	if err == nil {
		have, err = c.rows(ctx, now, first)
	}
	if err != nil {
		if whole.Err() != nil { // it was interrupted, and tells nothing
			return Run{}, err
		}
		r.Broken = err.Error()
	}
	ops := w.history.Ops()
	r.judge(f, primary, ops, have, injected, ended)
	// For whoever keeps the directory and asks why.
	if err := appendLines(filepath.Join(c.dir, f.name+".jsonl"), ops...); err != nil {
		return Run{}, err
	}
	if r.Broken == "" && r.Moved {
		if r.Phases, err = c.phases(ctx, now); err != nil {
			return Run{}, err
		}
	}
	return r, nil
}

// goThrough does the fault, undoes it once clients write again, and waits until
// nothing is left of it. It returns the primary then.
func (c *cluster) goThrough(ctx context.Context, w *crowd, f row, primary string) (now string, err error) {
	begun := w.history.Now()
	undo, err := f.inject(ctx, c, primary)
	if err == nil {
		err = wait(ctx, f.lasts-(w.history.Now()-begun))
	}
	if err == nil {
		err = w.served(ctx, true)
	}
	if undo != nil {
		err = errors.Join(err, undo())
	}
	if err != nil {
		return "", err
	}
	if now, err = c.healthy(ctx); err != nil {
		return "", err
	}
	return now, w.served(ctx, false)
}

// judge fills in what the operations of a run tell. have are the rows that are
// there in the end, if that could be asked.
func (r *Run) judge(f row, primary string, ops []faults.Op, have map[int64]bool, from, to time.Duration) {
	mine := ops
	if f.through {
		mine = slices.DeleteFunc(slices.Clone(ops), func(op faults.Op) bool { return !via(op, primary) })
	}
	gap, at := faults.Gap(mine, from, to)
	r.Gap, r.After = ms(gap), ms(at-from)
	if have != nil {
		r.Lost = len(faults.Lost(ops, have))
	}
	r.Moved = slices.ContainsFunc(ops, func(op faults.Op) bool { return op.Outcome == faults.Done && op.Server != primary })
	r.Two = ms(twoPrimaries(ops))
	kinds := map[string]int{}
	for _, op := range mine {
		if !op.Routed || op.Outcome == faults.Done || op.Return < from || op.Return > to {
			continue
		}
		// Who comes through a host that is away would go to the other one.
		if f.away && via(op, primary) {
			continue
		}
		r.Errors++
		kinds[kind(op.Err)]++
	}
	if len(kinds) > 0 {
		r.Kinds = kinds
	}
}

// twoPrimaries is for how long two servers took writes in turns.
func twoPrimaries(ops []faults.Op) (longest time.Duration) {
	type place struct {
		server   string
		timeline int
	}
	reigns := map[place]faults.Reign{}
	for _, op := range ops {
		if op.Outcome != faults.Done {
			continue
		}
		at := place{op.Server, op.Timeline}
		r, ok := reigns[at]
		if !ok {
			r.FirstAck = op.Return
		}
		r.FirstAck, r.LastCall = min(r.FirstAck, op.Return), max(r.LastCall, op.Invoke)
		reigns[at] = r
	}
	for at, a := range reigns {
		for other, b := range reigns {
			if at.server != other.server {
				longest = max(longest, min(a.LastCall, b.LastCall)-max(a.FirstAck, b.FirstAck))
			}
		}
	}
	return longest
}

// kind is an error without what differs from one client to the next.
func kind(err string) string {
	parts := strings.Split(err, ": ")
	return strings.TrimSpace(parts[len(parts)-1])
}
