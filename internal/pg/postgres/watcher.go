package postgres

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgdata"
)

const (
	// connectCheckInterval is the interval for testing new connections after a failure. Each check costs PostgreSQL a process, so
	// maxSkippedConnectChecks are skipped after each success.
	connectCheckInterval    = 2 * time.Second
	maxSkippedConnectChecks = 4
	// exitPollInterval is the interval for checking whether the last process of a dead postmaster has exited. Slow checks are throttled.
	exitPollInterval = 5 * time.Millisecond
	// maxThrottleDelay caps the delay imposed after a slow probe.
	maxThrottleDelay = 100 * time.Millisecond
	// goneProofTTL is how long a proof of Gone stays valid while the PID file is unchanged. A starting server writes that file first.
	goneProofTTL = time.Second
)

// ErrRunning means that Run is already running.
var ErrRunning = errors.New("already running")

// ErrNoServer means that PostgreSQL is not running.
var ErrNoServer = errors.New("PostgreSQL is not running")

// Watcher watches one PostgreSQL. Its methods may be called from any goroutine.
type Watcher struct {
	cfg                  Config
	connectCheckInterval time.Duration

	trigger    chan struct{} // requests an immediate probe
	sem        chan struct{} // held during a query; guards the fields below
	running    bool
	pm         *postmaster
	conn       *pgx.Conn // to a child of pm
	proof      goneProof
	streamedAt time.Duration

	mu     sync.Mutex // guards the fields below
	latest Probe
	subs   map[chan Probe]struct{}
}

// goneProof is a cached result of proveGone.
type goneProof struct {
	valid bool
	at    time.Duration
	file  pgdata.PIDFile
}

// New returns a Watcher. It is idle until Run or ProbeNow is called.
func New(cfg Config) *Watcher {
	cfg = cfg.withDefaults()
	return &Watcher{
		cfg:                  cfg,
		connectCheckInterval: connectCheckInterval,
		trigger:              make(chan struct{}, 1),
		sem:                  make(chan struct{}, 1),
		latest:               Probe{At: cfg.Now(), Kind: Unknown, Err: "not checked yet"},
		subs:                 map[chan Probe]struct{}{},
	}
}

// Run probes until ctx is done and then returns nil. A concurrent call fails with ErrRunning.
func (w *Watcher) Run(ctx context.Context) error {
	if err := w.lock(ctx); err != nil {
		return nil
	}
	if w.running {
		w.unlock()
		return fmt.Errorf("watch PostgreSQL: %w", ErrRunning)
	}
	w.running = true
	w.unlock()

	var wg sync.WaitGroup
	wg.Go(func() { w.connectCheckLoop(ctx) })
	w.loop(ctx)
	wg.Wait()

	w.sem <- struct{}{}
	w.running = false
	w.unlock()
	return nil
}

func (w *Watcher) loop(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	var exited <-chan struct{} // closed when the last seen postmaster exits
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		case <-exited:
		case <-w.trigger:
		}
		if w.lock(ctx) != nil {
			return
		}
		from := w.cfg.Now()
		p := w.probe(ctx)
		elapsed := w.cfg.Now() - from
		exited = nil
		if w.pm != nil {
			exited = w.pm.ctx.Done()
		}
		dying := w.pm == nil && p.Kind == Unknown
		w.unlock()
		next := w.cfg.NextDelay(p)
		if dying {
			next = min(next, exitPollInterval)
		}
		t.Reset(max(next, min(9*elapsed, maxThrottleDelay))) // use at most a tenth of one CPU
	}
}

// TriggerProbe requests an immediate probe without waiting for it.
func (w *Watcher) TriggerProbe() {
	select {
	case w.trigger <- struct{}{}:
	default:
	}
}

// Latest returns the last probe. Before the first it is Unknown.
func (w *Watcher) Latest() Probe {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest
}

// Subscribe returns a channel that delivers the latest probe and all later probes, and a function that unsubscribes and closes
// the channel. A slow reader gets only the newest probe.
func (w *Watcher) Subscribe() (<-chan Probe, func()) {
	ch := make(chan Probe, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	ch <- w.latest
	w.subs[ch] = struct{}{}
	return ch, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if _, ok := w.subs[ch]; ok {
			delete(w.subs, ch)
			close(ch)
		}
	}
}

// Follow calls fn for each probe that [Watcher.Subscribe] delivers, until ctx is done.
func (w *Watcher) Follow(ctx context.Context, fn func(Probe)) {
	probes, stop := w.Subscribe()
	defer stop()
	for {
		select {
		case <-ctx.Done():
			return
		case p := <-probes:
			fn(p)
		}
	}
}

// ProbeNow runs a fresh probe, whose At is later than the call. It works without Run. If ctx is done before the response, the
// probe is Unknown.
func (w *Watcher) ProbeNow(ctx context.Context) Probe {
	if err := w.lock(ctx); err != nil {
		return Probe{At: w.cfg.Now(), Kind: Unknown, Err: fmt.Sprintf("query PostgreSQL: %v", err)}
	}
	defer w.unlock()
	return w.probe(ctx)
}

// TerminateWalSenders terminates the replication connections with the given application name and returns their number. Commits
// waiting for a failed synchronous standby are released once it is also removed from the list of synchronous standbys. Without a
// server, it fails with ErrNoServer.
func (w *Watcher) TerminateWalSenders(ctx context.Context, applicationName string) (int, error) {
	n := 0
	err := w.withConn(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		return conn.QueryRow(ctx, terminateSQL, applicationName).Scan(&n)
	})
	if err != nil {
		return 0, fmt.Errorf("terminate walsenders of %s: %w", applicationName, err)
	}
	return n, nil
}

// withConn runs f on the probes' connection, between two probes.
func (w *Watcher) withConn(ctx context.Context, f func(context.Context, *pgx.Conn) error) error {
	if err := w.lock(ctx); err != nil {
		return err
	}
	defer w.unlock()
	pm, err := w.findPostmaster()
	if err != nil {
		return err
	}
	if pm == nil {
		return ErrNoServer
	}
	return w.withConnLocked(ctx, pm, f)
}

func (w *Watcher) lock(ctx context.Context) error {
	select {
	case w.sem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *Watcher) unlock() {
	if !w.running {
		w.releaseServer()
	}
	<-w.sem
}

func (w *Watcher) releaseServer() {
	w.dropConn()
	if w.pm != nil {
		w.pm.release()
		w.pm = nil
	}
}

// probe runs one probe and publishes the result, unless ctx was cancelled.
func (w *Watcher) probe(ctx context.Context) Probe {
	p := w.observe(ctx, Probe{At: w.cfg.Now(), Kind: Unknown, StreamedAt: w.streamedAt})
	p.DiskFree, p.DiskTotal = diskSpace(w.cfg.DataDir)
	w.streamedAt = p.StreamedAt
	if ctx.Err() == nil {
		w.publish(p)
	}
	return p
}

func (w *Watcher) observe(ctx context.Context, p Probe) Probe {
	pm, err := w.findPostmaster()
	if err != nil {
		p.Err = err.Error()
		return p
	}
	if pm != nil {
		q := w.queryServer(ctx, pm, p)
		if pm.alive() {
			w.proof.valid = false
			return q
		}
		// The postmaster has exited meanwhile, so its response is stale.
		p.StreamedAt = q.StreamedAt
		w.releaseServer()
	}
	file, err := readPIDFile(w.cfg.DataDir)
	if err == nil && w.proof.valid && w.proof.file == file && p.At-w.proof.at < goneProofTTL {
		p.Kind = Gone
		return p
	}
	w.proof.valid = false
	file, remaining, err := proveGone(w.cfg.DataDir)
	switch {
	case err != nil:
		p.Err = fmt.Sprintf("check whether PostgreSQL has exited: %v", err)
	case remaining != "":
		p.Err = remaining
	default:
		p.Kind, w.proof = Gone, goneProof{valid: true, at: p.At, file: file}
	}
	return p
}

// findPostmaster returns the running postmaster of the data directory, or nil.
func (w *Watcher) findPostmaster() (*postmaster, error) {
	if w.pm != nil {
		if w.pm.alive() {
			return w.pm, nil
		}
		w.releaseServer()
	}
	file, err := readPIDFile(w.cfg.DataDir)
	if err != nil || file.PID <= 0 {
		return nil, err
	}
	w.pm, err = watchPostmaster(file, w.cfg.DataDir)
	return w.pm, err
}

// queryServer queries the server's role and classifies the outcome.
func (w *Watcher) queryServer(ctx context.Context, pm *postmaster, p Probe) Probe {
	p.PID, p.Started = pm.pid, pm.started
	empty := p
	err := w.withConnLocked(ctx, pm, func(ctx context.Context, conn *pgx.Conn) error {
		q, err := queryRole(ctx, conn, empty)
		if q.Kind != Unknown {
			p = q
		}
		return err
	})
	if err != nil {
		p.Err, p.LostFiles = err.Error(), describeLostFiles(err)
	}
	if ctx.Err() != nil {
		return p // cancelled by the caller: not a stall
	}
	now, maxStep := w.cfg.Now(), w.cfg.Interval+2*w.cfg.Timeout
	pm.queryStall.record(p.At, now, err == nil || isServerError(err) || p.Kind != Unknown, maxStep)
	pm.updateSaturation(now)
	if p.Kind == Primary && err == nil {
		pm.recordDiskProgress(p, now, maxStep)
	}
	switch {
	case pm.queryStall.hasReached(w.cfg.HangTimeout):
		p.Kind, p.Err = Hung, fmt.Sprintf("no answer for %v: %s", pm.queryStall.total.Round(time.Millisecond), p.Err)
	case pm.connectStall.hasReached(w.cfg.HangTimeout):
		p.Kind, p.Err = Hung, fmt.Sprintf("new connections get no answer for %v", pm.connectStall.total.Round(time.Millisecond))
	case pm.diskStall.hasReached(diskStallTimeout) && !isCannotConnectNow(err): // probes are answered from memory
		p.Kind, p.Err =
			Hung, fmt.Sprintf("no WAL has been flushed to disk for %v, although sessions are waiting for it",
				pm.diskStall.total.Round(time.Millisecond))
	case p.Kind == Unknown && isCannotConnectNow(err):
		file, _ := readPIDFile(w.cfg.DataDir) // Stopping is best effort
		p.Kind, p.Stopping = Starting, file.Stopping
	}
	return p
}

// connectCheckLoop periodically checks that new connections get a response. It pauses while the persistent connection is stalled,
// because probes then reconnect anyway.
func (w *Watcher) connectCheckLoop(ctx context.Context) {
	t := time.NewTicker(w.connectCheckInterval)
	defer t.Stop()
	var lastResponder *postmaster // answered the last check
	for skipped := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		if w.lock(ctx) != nil {
			return
		}
		pm := w.pm
		if pm != nil && (pm.queryStall.count > 0 || pm.saturated) {
			pm = nil
		}
		w.unlock()
		if pm == nil {
			continue
		}
		if pm == lastResponder && skipped < maxSkippedConnectChecks {
			skipped++
			continue
		}
		from := w.cfg.Now()
		ok := w.respondsToConnect(ctx, pm)
		to := w.cfg.Now()
		if w.lock(ctx) != nil {
			return
		}
		pm.connectStall.record(from, to, ok, w.connectCheckInterval+2*w.cfg.Timeout)
		w.unlock()
		skipped, lastResponder = 0, nil
		if ok {
			lastResponder = pm
		}
	}
}

// respondsToConnect reports whether a new connection gets any response, even an error.
func (w *Watcher) respondsToConnect(ctx context.Context, pm *postmaster) bool {
	ctx, cancel := context.WithTimeout(ctx, w.cfg.Timeout)
	defer cancel()
	defer context.AfterFunc(pm.ctx, cancel)()
	conn, err := w.connect(ctx, pm)
	if err != nil {
		return isServerError(err)
	}
	forceClose(conn)
	return true
}

// publish must be called with w.sem held, so that probes arrive in order.
func (w *Watcher) publish(p Probe) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if previous := w.latest; previous.Kind != p.Kind || previous.PID != p.PID {
		w.cfg.Log.Debug("PostgreSQL is "+string(p.Kind), "was", string(previous.Kind), "pid", p.PID, "timeline", p.Timeline, "err", p.Err)
	}
	w.latest = p
	for ch := range w.subs {
		select {
		case <-ch: // drop an unread older probe
		default:
		}
		ch <- p
	}
}
