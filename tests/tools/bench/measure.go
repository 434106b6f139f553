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
	"sync/atomic"
	"time"

	"pgha/tests/kit/testbed"
	"pgha/tests/suites/faults"
)

const (
	// defaultClients connect through the HAProxies of all data nodes, each once per clientInterval: together every 62 ms. A
	// blocked client misses its turns, so with few, frequent clients a gap would only reflect their timeout.
	defaultClients = 48
	clientInterval = 3 * time.Second
	// clientTimeout is the connect_timeout that the README recommends.
	clientTimeout = 3 * time.Second
	// probeInterval applies to the client on each data node that holds a direct PostgreSQL session. It detects a second primary
	// to which no client is routed.
	probeInterval = 100 * time.Millisecond

	// waitTimeout bounds each wait. A cluster that is not healthy by then counts as broken.
	waitTimeout = 4 * time.Minute
)

// workload is the set of clients during a run.
type workload struct {
	history *faults.History
	clients []*faults.Client
	ids     *atomic.Int64
}

func (c *cluster) newWorkload() *workload {
	return &workload{history: faults.NewHistory(), ids: &c.ids}
}

func (w *workload) add(name string, t faults.Target) {
	w.clients = append(w.clients, faults.StartClient(name, t, w.history, w.ids, uint64(len(w.clients))))
}

// startProbers starts a workload with only the probers, so that their sessions are as old as a pool's when the fault occurs.
func (c *cluster) startProbers() (*workload, error) {
	w := c.newWorkload()
	for _, h := range dataHosts {
		prober, err := c.target(h, postgresPort, c.hosts().Host(h).Dial)
		if err != nil {
			w.stop()
			return nil, err
		}
		prober.Delay = probeInterval
		w.add(h+" prober", prober)
	}
	return w, nil
}

func (c *cluster) startWorkload(ctx context.Context) (*workload, error) {
	w, err := c.startProbers()
	if err != nil {
		return nil, err
	}
	n := cmp.Or(c.demand.clients, defaultClients)
	for i := range n {
		h := dataHosts[i%len(dataHosts)]
		client, err := c.target(h, readWritePort, c.hosts().Dial)
		if err == nil {
			err = sleep(ctx, clientInterval/time.Duration(n))
		}
		if err == nil && c.demand.keepSessions && i%connectBatchSize == 0 { // avoid a connection storm before the fault
			err = w.awaitSessions(ctx, i)
		}
		if err != nil {
			w.stop()
			return nil, err
		}
		client.ReconnectInterval, client.Timeout, client.Config.ConnectTimeout = clientInterval, clientTimeout, clientTimeout
		if c.demand.keepSessions {
			client.ReconnectInterval, client.Delay, client.Pooled = 0, clientInterval, true
		}
		w.add(fmt.Sprintf("%s visitor %d", h, i/len(dataHosts)+1), client)
	}
	return w, nil
}

func (w *workload) stop() {
	var all sync.WaitGroup
	for _, c := range w.clients {
		all.Go(c.Stop)
	}
	all.Wait()
	w.clients = nil
}

// connectBatchSize is the number of persistent sessions opened at a time.
const connectBatchSize = 25

// awaitSessions waits until the given number of clients have an acknowledged write.
func (w *workload) awaitSessions(ctx context.Context, clients int) error {
	return testbed.Until(ctx, "sessions", func() error {
		got := map[string]bool{}
		for _, op := range w.history.Ops() {
			if op.Outcome == faults.Acknowledged {
				got[op.Client] = true
			}
		}
		if len(got) < clients {
			return fmt.Errorf("%d of %d clients have one", len(got), clients)
		}
		return nil
	})
}

// measureRate returns the acknowledged writes per second and the CPU utilization over an interval in which each client writes once.
func (w *workload) measureRate(ctx context.Context) (writes, busy float64, err error) {
	from := w.history.Now()
	before, err := readMachineCPU()
	if err == nil {
		err = sleep(ctx, clientInterval)
	}
	if err != nil {
		return 0, 0, err
	}
	after, err := readMachineCPU()
	return float64(len(w.acknowledgements(from))) / (w.history.Now() - from).Seconds(), after.busySince(before), err
}

// acknowledgements returns the sorted times of the routed writes since a time.
func (w *workload) acknowledgements(since time.Duration) (times []time.Duration) {
	for _, op := range w.history.OpsSince(since) {
		if op.Routed && op.Outcome == faults.Acknowledged {
			times = append(times, op.Return)
		}
	}
	slices.Sort(times)
	return times
}

func isRoutedVia(op faults.Op, host string) bool {
	return op.Routed && strings.HasPrefix(op.Client, host+" ")
}

// awaitServed waits until a new write is acknowledged through every data node, or through any if anyNode is set.
func (w *workload) awaitServed(ctx context.Context, anyNode bool) error {
	since := w.history.Now()
	return testbed.Until(ctx, "clients to be served", func() error {
		got, last := map[string]bool{}, ""
		for _, op := range w.history.OpsSince(since) {
			switch {
			case !op.Routed || op.Invoke < since:
			case op.Outcome == faults.Acknowledged:
				got[strings.Fields(op.Client)[0]] = true
			default:
				last = op.Err
			}
		}
		if want := len(dataHosts); len(got) < want && (!anyNode || len(got) == 0) {
			return fmt.Errorf("they are by way of %d of %d hosts; last error: %s", len(got), want, last)
		}
		return nil
	})
}

// applyProfile gives the cluster a scenario's profile, and waits until it is healthy.
func (c *cluster) applyProfile(ctx context.Context, f scenario) (primary string, err error) {
	primary, err = c.awaitHealthy(ctx)
	if err != nil {
		return "", err
	}
	if !c.instant && !f.instant {
		return primary, nil
	}
	if err := c.system.(*pghaSystem).setInstantProfile(ctx, primary, f.instant); err != nil {
		return "", err
	}
	c.instant = f.instant
	return c.awaitHealthy(ctx)
}

// measure injects a fault once and returns its effect on clients. A failure to recover is a result, not an error.
func (c *cluster) measure(parent context.Context, f scenario) (Run, error) {
	ctx, cancel := context.WithTimeoutCause(parent, waitTimeout, fmt.Errorf("not within %s", waitTimeout))
	defer cancel()
	primary, err := c.applyProfile(ctx, f)
	if err != nil {
		return Run{}, err
	}
	if f.setup != nil {
		if err := f.setup(ctx, c, primary); err != nil {
			return Run{}, err
		}
	}
	if err := c.createTables(ctx, primary); err != nil {
		return Run{}, err
	}
	first := c.ids.Add(1)
	w, err := c.startWorkload(ctx)
	if err != nil {
		return Run{}, err
	}
	defer w.stop()
	if err := w.awaitServed(ctx, false); err != nil {
		return Run{}, fmt.Errorf("clients are not served without any fault: %w", err)
	}
	r := Run{System: c.name, Row: f.name, Date: time.Now().UTC()}
	if c.demand.clients > 0 {
		r.Rate, r.Busy, err = w.measureRate(ctx)
		if err != nil {
			return Run{}, err
		}
	}
	if err := sleep(ctx, f.delay); err != nil {
		return Run{}, err
	}
	injected := w.history.Now()
	newPrimary, err := c.injectAndRecover(ctx, w, f, primary)
	end := w.history.Now()
	w.stop()
	var have map[int64]bool
	if err == nil {
		have, err = c.rowIDs(ctx, newPrimary, first)
	}
	if err != nil {
		if parent.Err() != nil { // an interrupted run is meaningless
			return Run{}, err
		}
		r.Broken = err.Error()
	}
	ops := w.history.Ops()
	r.evaluate(f, primary, ops, have, injected, end)
	// Saved for debugging with KEEP=1.
	if err := appendLines(filepath.Join(c.dir, f.name+".jsonl"), ops...); err != nil {
		return Run{}, err
	}
	if r.Broken == "" && r.Moved {
		r.Phases, err = c.phases(ctx, newPrimary)
		if err != nil {
			return Run{}, err
		}
	}
	return r, nil
}

// injectAndRecover injects the fault, undoes it once clients can write again, and waits for full recovery.
func (c *cluster) injectAndRecover(ctx context.Context, w *workload, f scenario, primary string) (newPrimary string, err error) {
	start := w.history.Now()
	undo, err := f.inject(ctx, c, primary)
	if err == nil {
		err = sleep(ctx, f.minDuration-(w.history.Now()-start))
	}
	if err == nil {
		err = w.awaitServed(ctx, true)
	}
	if undo != nil {
		err = errors.Join(err, undo())
	}
	if err != nil {
		return "", err
	}
	if newPrimary, err = c.awaitHealthy(ctx); err != nil {
		return "", err
	}
	return newPrimary, w.awaitServed(ctx, false)
}

// evaluate computes a run's results from its operations. have holds the final row IDs, or nil if they could not be read.
func (r *Run) evaluate(f scenario, primary string, ops []faults.Op, have map[int64]bool, from, to time.Duration) {
	relevant := ops
	if f.viaPrimaryOnly {
		relevant = slices.DeleteFunc(slices.Clone(ops), func(op faults.Op) bool { return !isRoutedVia(op, primary) })
	}
	gap, at := faults.LongestWriteGap(relevant, from, to)
	r.Gap, r.After = ms(gap), ms(at-from)
	if have != nil {
		r.Lost = len(faults.LostRows(ops, have))
	}
	r.Moved = slices.ContainsFunc(ops, func(op faults.Op) bool { return op.Outcome == faults.Acknowledged && op.Server != primary })
	r.SplitBrain = ms(splitBrainDuration(ops))
	kinds := map[string]int{}
	for _, op := range relevant {
		if !op.Routed || op.Outcome == faults.Acknowledged || op.Return < from || op.Return > to {
			continue
		}
		// A real client of an unreachable host would switch to the other host.
		if f.primaryUnreachable && isRoutedVia(op, primary) {
			continue
		}
		if op.SessionClosed {
			r.ClosedSessions++
			continue
		}
		r.Errors++
		kinds[errorKind(op.Err)]++
	}
	if len(kinds) > 0 {
		r.Kinds = kinds
	}
}

// splitBrainDuration returns the longest time during which two servers accepted writes.
func splitBrainDuration(ops []faults.Op) (longest time.Duration) {
	type place struct {
		server   string
		timeline int
	}
	terms := map[place]faults.PrimaryTerm{}
	for _, op := range ops {
		if op.Outcome != faults.Acknowledged {
			continue
		}
		at := place{op.Server, op.Timeline}
		r, ok := terms[at]
		if !ok {
			r.FirstAck = op.Return
		}
		r.FirstAck, r.LastCall = min(r.FirstAck, op.Return), max(r.LastCall, op.Invoke)
		terms[at] = r
	}
	for at, a := range terms {
		for other, b := range terms {
			if at.server != other.server {
				longest = max(longest, min(a.LastCall, b.LastCall)-max(a.FirstAck, b.FirstAck))
			}
		}
	}
	return longest
}

// errorKind strips the client-specific prefix from an error.
func errorKind(err string) string {
	parts := strings.Split(err, ": ")
	return strings.TrimSpace(parts[len(parts)-1])
}
