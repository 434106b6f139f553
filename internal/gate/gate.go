package gate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// Store executes etcd transactions. Do must be linearizable, send op only once, and return a View whether or not the conditions hold.
type Store interface {
	Do(ctx context.Context, op Op) (Result, error)
}

// Kernel is the fence. Its methods return only after the kernel has confirmed the change; after an error the kernel's state is unknown.
type Kernel interface {
	// Open passes client traffic until the deadline at the latest, replacing the previous state. With requireHeartbeat (owners
	// only), traffic also needs a valid heartbeat lease.
	Open(ctx context.Context, mode Mode, requireHeartbeat bool, until Instant) error
	// CloseGate blocks all client traffic.
	CloseGate(ctx context.Context) error
	// SetReject sets whether a closed gate answers with TCP resets.
	SetReject(ctx context.Context, on bool) error
}

// Peers asks all other members not to take over for d. The request succeeds only if every member agrees and has the same member list.
type Peers interface {
	RequestNoTakeover(ctx context.Context, epoch uint64, d time.Duration) error
}

// Remediator intervenes when Patroni does not complete a promotion or demotion.
type Remediator interface {
	// RestartPatroni kills and restarts Patroni; PostgreSQL keeps running.
	RestartPatroni(reason string)
	// StopPostgres terminates a PostgreSQL whose demotion is overdue, even if it is hung.
	StopPostgres(reason string)
}

// Config configures a Gate.
type Config struct {
	Self       string
	Timers     Timers
	Store      Store
	Kernel     Kernel
	Peers      Peers
	Remediator Remediator
	Clock      Clock
	// OpenUntil is the deadline that an earlier daemon left in the kernel, or zero if the gate is closed.
	OpenUntil Instant
	// PersistAdmission, if not nil, is called before a promotion is admitted. It must store the admission for the lifetime of the
	// postmaster, so that a new daemon starts with Admitted set. Otherwise a late promotion could find the gate reopened in
	// replica mode.
	PersistAdmission func() error
	Admitted         bool
	// OnChange is called serially when the owner, the record's state or the requested kernel mode changes. It must not block.
	OnChange func(Status)
	// OnFailover is called when a change of ownership to this node is complete.
	OnFailover func(Failover)
	// OnRenewal, if not nil, is called after each lease renewal with its latency, whether it committed, and any etcd error. It
	// must not block or call the gate.
	OnRenewal func(took time.Duration, done bool, err error)
	// ConfigureHeartbeat, if not nil, sends a configuration to the local heartbeat process. It must not block.
	ConfigureHeartbeat func(HeartbeatConfig)
	Log                *slog.Logger
}

// Gate drives a Machine with the real etcd, kernel and clock.
type Gate struct {
	cfg         Config
	log         *slog.Logger
	kick        chan struct{}
	watchEvents chan watchEvent

	mu              sync.Mutex
	m               *Machine
	applied         DesiredState  // last state sent to the kernel
	confirmed       bool          // applied is confirmed and not known to have changed
	waitReason      string        // see Status.Waits
	lastLoggedWrite string        // the kind and reason of a write that etcd has not answered; its repetitions are logged quietly
	blockedLoggedAt Instant       // see logBlockedTakeover
	renewLatency    time.Duration // of the last committed renewal
	remedyAttempts  int           // since the write lease last changed
	otherOwnerSince Instant       // when another node's write lease last changed, or the local PostgreSQL was demoted
	kernelErr       error         // from the last update
	leaseExpired    bool          // the owner's deadline in the kernel has passed
	expirations     uint64        // how often that has happened
	change          chan struct{} // see Changed
	trace           failoverTracer
}

// New returns a Gate, which is idle until Run is called.
func New(c Config) *Gate {
	if c.Clock == nil {
		c.Clock = SystemClock{}
	}
	m := NewMachine(c.Self, c.Timers, c.OpenUntil)
	if c.Admitted {
		m.RestoreAdmission(c.Clock.Now())
	}
	return &Gate{
		cfg: c, log: c.Log.With("component", "gate"), kick: make(chan struct{}, 1), watchEvents: make(chan watchEvent, 1),
		m: m, change: make(chan struct{}),
		trace: failoverTracer{self: c.Self, onComplete: c.OnFailover},
	}
}

type response struct {
	op  Op
	res Result
	err error
}

// Run drives the gate until ctx is done. It leaves the kernel unchanged on return, so an owner's gate closes when its promise expires.
func (g *Gate) Run(ctx context.Context) error {
	responses, oathsDone := make(chan response, 1), make(chan bool, 1)
	busy, requestingOaths := false, false // busy: a transaction is in flight
	t := time.NewTimer(0)
	defer t.Stop()
	var next time.Duration // earliest monotonic time for the next transaction; 0 = at once
	for {
		g.syncKernel(ctx)
		now := g.cfg.Clock.Now()
		if !busy && now.Mono >= next {
			if op := g.nextOp(); op.Kind != None {
				busy = true
				go func() { responses <- g.execute(ctx, op) }()
			}
			next = g.nextDue(now)
		}
		if !requestingOaths {
			requestingOaths = g.requestOaths(ctx, oathsDone)
		}
		g.remediate(now)
		wait := g.timers().PollInterval
		if !busy {
			wait = max(next-now.Mono, time.Millisecond)
		}
		t.Reset(wait)
		select {
		case <-ctx.Done():
			return nil
		case a := <-responses:
			busy = false
			if g.handleResponse(a) {
				next = 0 // continue immediately, as after a kick
			} else if next != 0 {
				next = g.nextDue(a.op.At)
			}
		case <-oathsDone:
			requestingOaths = false
		case <-g.kick:
			next = 0
		case w := <-g.watchEvents:
			next = 0
			if !busy {
				next = g.dueAfterWatch(w)
			}
		case <-t.C:
		}
	}
}

func (g *Gate) timers() Timers {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.m.timers
}

// nextDue returns when the next transaction is due, given when the last was sent.
func (g *Gate) nextDue(sent Instant) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.m.NextDue(sent).Mono
}

// dueAfterWatch returns when the next transaction is due after w: immediately, unless w replaces a read.
func (g *Gate) dueAfterWatch(w watchEvent) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.cfg.Clock.Now()
	if !g.m.HandleWatchEvent(w.record, w.rev, now) {
		return 0
	}
	return g.m.NextDue(now).Mono
}

func (g *Gate) nextOp() Op {
	g.mu.Lock()
	defer g.mu.Unlock()
	op, reason := g.m.NextOp(g.cfg.Clock.Now())
	if reason != g.waitReason && reason != "due" {
		g.waitReason = reason
	}
	if op.Kind == Read {
		g.logBlockedTakeover(reason)
	}
	if op.Kind != None && op.Kind != Read && op.Kind != Renew {
		level := slog.LevelInfo
		if logKey := string(op.Kind) + reason; logKey == g.lastLoggedWrite { // retried continuously without a quorum
			level = slog.LevelDebug
		} else {
			g.lastLoggedWrite = logKey
		}
		if op.Kind == Takeover {
			v := g.m.view
			g.log.Log(context.Background(), level, takeoverMessage(ownerOf(v), stateOf(v), g.cfg.Clock.Now().Sub(g.m.seenAt)))
		}
		g.log.Log(context.Background(), level, "writing the lease record", "kind", string(op.Kind),
			"state", string(op.Put.State), "epoch", op.Put.Epoch, "why", reason)
		g.trace.recordSend(op, g.m)
	}
	return op
}

const blockedLogInterval = 10 * time.Second

// logBlockedTakeover logs why this node does not replace a long overdue owner, so that operators can explain the outage later.
// g.mu must be held.
func (g *Gate) logBlockedTakeover(reason string) {
	now, r := g.cfg.Clock.Now(), g.m.view.Record
	isOwnerOverdue := r != nil && !g.m.isOwner() && now.Sub(g.m.seenAt) >= 2*r.Promise()
	loggedRecently := now.Sub(g.blockedLoggedAt) < blockedLogInterval
	if !isOwnerOverdue || !g.m.quorum || loggedRecently {
		return
	}
	g.blockedLoggedAt = now
	g.log.Warn("not taking over from "+r.Owner, "silent", now.Sub(g.m.seenAt).Round(time.Second), "why", reason)
}

func takeoverMessage(owner string, s State, recordAge time.Duration) string {
	if s == Closed {
		return "taking over: " + owner + " has fenced itself and released the write lease"
	}
	return fmt.Sprintf("taking over: %s has not renewed its write lease for %s", owner, recordAge.Round(10*time.Millisecond))
}

func (g *Gate) execute(ctx context.Context, op Op) response {
	ctx, cancel := context.WithTimeout(ctx, g.timers().TxnTimeout)
	defer cancel()
	res, err := g.cfg.Store.Do(ctx, op)
	return response{op, res, err}
}

// handleResponse processes an etcd response and reports whether the state changed.
func (g *Gate) handleResponse(resp response) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.cfg.Clock.Now()
	if resp.err == nil {
		g.lastLoggedWrite = ""
	}
	before := g.m.view
	hadQuorum := g.m.quorum
	g.m.HandleResult(resp.op, resp.res, resp.err, now)
	g.configureHeartbeat(now)
	if resp.op.Kind == Renew && g.cfg.OnRenewal != nil {
		g.cfg.OnRenewal(now.Sub(resp.op.At), resp.res.Committed, resp.err)
	}
	if resp.err != nil {
		if hadQuorum {
			g.log.Warn("etcd does not answer requests for the write lease", "kind", string(resp.op.Kind), "err", resp.err)
		}
		return false
	}
	if resp.op.Kind == Renew && resp.res.Committed {
		g.renewLatency = now.Sub(resp.op.At)
	}
	g.trace.recordResponse(resp, g.m, now)
	after := g.m.view
	if !resp.res.Committed && resp.op.Kind != Read {
		g.log.Warn("the lease record was not written because of a concurrent change",
			"kind", string(resp.op.Kind), "leader", after.Leader)
	}
	changed := ownerOf(before) != ownerOf(after) || stateOf(before) != stateOf(after) || before.Leader != after.Leader
	if changed {
		g.log.Info("the write lease has changed", "owner", ownerOf(after), "state", string(stateOf(after)), "leader", after.Leader)
		if ownerOf(after) != "" && ownerOf(after) != g.cfg.Self {
			g.otherOwnerSince = now
		}
		g.remedyAttempts = 0
		g.publish(now)
	}
	isRoutine := resp.op.Kind == Read || resp.op.Kind == Renew
	return changed || !isRoutine
}

// configureHeartbeat sends any new configuration to the heartbeat process. g.mu must be held.
func (g *Gate) configureHeartbeat(now Instant) {
	if g.cfg.ConfigureHeartbeat == nil {
		return
	}
	if o, ok := g.m.NextHeartbeatConfig(now); ok {
		g.cfg.ConfigureHeartbeat(o)
	}
}

// SetHeartbeatStatus records the status of the local heartbeat process. The zero value means that it is not running.
func (g *Gate) SetHeartbeatStatus(status HeartbeatStatus) {
	g.mu.Lock()
	now := g.cfg.Clock.Now()
	changed := g.m.SetHeartbeatStatus(status, now)
	g.configureHeartbeat(now)
	g.mu.Unlock()
	if changed {
		g.Kick()
	}
}

func ownerOf(v View) string {
	if v.Record == nil {
		return ""
	}
	return v.Record.Owner
}

func stateOf(v View) State {
	if v.Record == nil {
		return ""
	}
	return v.Record.State
}

// syncKernel applies the machine's desired state to the kernel.
func (g *Gate) syncKernel(ctx context.Context) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.cfg.Clock.Now()
	expired := g.applied.Mode == ModeOwner && g.applied.Until.Mono <= now.Mono
	if expired && !g.leaseExpired {
		g.expirations++
	}
	g.leaseExpired = expired
	w := g.m.Desired(now)
	if w.Mode == ModeUnchanged || (g.confirmed && !g.needsUpdate(w)) {
		return
	}
	g.m.BeginApply(w)
	err := g.apply(ctx, w)
	if err == nil {
		g.m.ConfirmApply(w)
	} else {
		g.m.ApplyFailed(w)
	}
	isNewError := err != nil && (g.kernelErr == nil || err.Error() != g.kernelErr.Error())
	if isNewError && ctx.Err() == nil {
		g.log.Error("cannot update the fencing gate", "want", string(w.Mode), "err", err)
	}
	previousMode := g.applied.Mode
	g.confirmed, g.kernelErr, g.applied = err == nil, err, w
	if previousMode != w.Mode {
		g.log.Info(modeMessages[w.Mode], "why", w.Reason)
		g.publish(now)
	}
}

var modeMessages = map[Mode]string{
	ModeClosed:  "the fencing gate blocks PostgreSQL's clients",
	ModeReplica: "the fencing gate admits clients for reads",
	ModeOwner:   "the fencing gate admits clients for writes",
}

// needsUpdate reports whether w must be written to the kernel. A replica's deadline advances with every probe, but a few updates
// per second are enough.
func (g *Gate) needsUpdate(w DesiredState) bool {
	a := g.applied
	if a.Mode != w.Mode || a.Reject != w.Reject || a.RequireHeartbeat != w.RequireHeartbeat {
		return true
	}
	step := time.Duration(0)
	if w.Mode == ModeReplica {
		step = g.m.timers.RenewInterval
	}
	return w.Mode != ModeClosed && w.Until.Mono > a.Until.Mono+step
}

func (g *Gate) apply(ctx context.Context, w DesiredState) error {
	if w.Mode != ModeClosed {
		if err := g.cfg.Kernel.Open(ctx, w.Mode, w.RequireHeartbeat, w.Until); err != nil {
			return err
		}
		if g.applied.Reject {
			return g.cfg.Kernel.SetReject(ctx, false)
		}
		return nil
	}
	return errors.Join(g.cfg.Kernel.CloseGate(ctx), g.cfg.Kernel.SetReject(ctx, w.Reject))
}

// requestOaths asks the other members not to take over while there is no quorum. It reports whether it started a request.
func (g *Gate) requestOaths(ctx context.Context, oathsDone chan<- bool) bool {
	g.mu.Lock()
	at := g.cfg.Clock.Now()
	d, ok := g.m.NeedsOaths(at)
	epoch := uint64(0)
	if ok {
		epoch = g.m.view.Record.Epoch
	}
	g.mu.Unlock()
	if !ok {
		return false
	}
	go func() {
		ctx, cancel := context.WithTimeout(ctx, g.timers().TxnTimeout*2)
		defer cancel()
		err := g.cfg.Peers.RequestNoTakeover(ctx, epoch, d)
		g.mu.Lock()
		if err == nil {
			g.m.RecordOaths(at, d, g.cfg.Clock.Now())
		} else {
			g.waitReason = "no quorum, and not all members have agreed to postpone a failover: " + err.Error()
		}
		g.mu.Unlock()
		g.Kick()
		<-ctx.Done() // limits the request rate
		oathsDone <- err == nil
	}()
	return true
}

// remediate applies the result of decideRemedy.
func (g *Gate) remediate(now Instant) {
	g.mu.Lock()
	o := g.m.observe(now)
	otherOwnerFor := time.Duration(0)
	if g.otherOwnerSince != (Instant{}) {
		otherOwnerFor = now.Sub(g.otherOwnerSince)
	}
	action, reason := remedyNone, ""
	if g.m.hasView {
		action, reason = decideRemedy(o, g.remedyAttempts, otherOwnerFor)
	}
	switch action {
	case remedyNone:
		g.mu.Unlock()
		return
	case remedyAbandonPromotion:
		g.m.AbandonPromotion(now)
	}
	g.remedyAttempts++
	g.mu.Unlock()
	switch action {
	case remedyRestartPatroni:
		g.log.Warn("unblocking Patroni", "by", "restarting it", "why", reason)
		g.cfg.Remediator.RestartPatroni(reason)
	case remedyStopPostgres:
		g.log.Warn("unblocking Patroni", "by", "stopping PostgreSQL", "why", reason)
		g.cfg.Remediator.StopPostgres(reason)
	}
}

// SetLocal records the state of the local PostgreSQL and reacts immediately.
func (g *Gate) SetLocal(l LocalState) {
	g.mu.Lock()
	before := g.m.local
	g.m.SetLocal(l)
	if before.isWritable() && !l.isWritable() { // demoted: reset for the next incident
		g.remedyAttempts, g.otherOwnerSince = 0, l.At
	}
	g.trace.recordLocal(l, g.m)
	mark := g.m.view.Watermark()
	// The owner has released the gate, and this node has just got the WAL that it needs to take over.
	caughtUp := stateOf(g.m.view) == Closed && !before.WAL.Reaches(mark) && l.WAL.Reaches(mark)
	g.mu.Unlock()
	postgresChanged := before.Process != l.Process || before.Timeline != l.Timeline || before.Restarting != l.Restarting
	if caughtUp || postgresChanged || before.PatroniUp != l.PatroniUp {
		g.Kick()
	}
}

// SetTimers changes the timers of a running gate.
func (g *Gate) SetTimers(t Timers) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.m.SetTimers(t)
}

// Kick makes the gate re-evaluate immediately, for example after the leader key has changed.
func (g *Gate) Kick() {
	select {
	case g.kick <- struct{}{}:
	default:
	}
}

// RequestRead makes the owner read etcd now. Otherwise it learns of changes only with its next renewal.
func (g *Gate) RequestRead() {
	g.mu.Lock()
	g.m.readRequested = true
	g.mu.Unlock()
	g.Kick()
}

type watchEvent struct {
	record Record
	rev    int64
}

// HandleWatchEvent accepts the record's value and revision from an etcd watch. Any change but a plain renewal triggers an immediate read.
func (g *Gate) HandleWatchEvent(value []byte, rev int64) {
	if r, err := ParseRecord(value); err == nil {
		select {
		case g.watchEvents <- watchEvent{r, rev}:
			return
		default:
		}
	}
	g.Kick()
}

// Fence closes the gate until Fence("").
func (g *Gate) Fence(reason string) {
	g.mu.Lock()
	g.m.Fence(reason)
	g.mu.Unlock()
	g.Kick()
}

// CancelExtend undoes [Gate.Extend] if the daemon does not restart after all, so that the heartbeat lease resumes.
func (g *Gate) CancelExtend() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.m.CancelExtend()
}

// Distrust prevents this node from becoming or remaining the owner until it is called with "". See [Machine.Distrust].
func (g *Gate) Distrust(reason string) {
	g.mu.Lock()
	g.m.Distrust(reason)
	g.mu.Unlock()
	g.Kick()
}

// DeferOwnership prevents this node from becoming the owner until it is called with "". See [Machine.DeferOwnership].
func (g *Gate) DeferOwnership(reason string) {
	g.mu.Lock()
	g.m.DeferOwnership(reason)
	g.mu.Unlock()
	g.Kick()
}

// InvalidateKernelState discards the confirmed kernel state after another process has changed the rules.
func (g *Gate) InvalidateKernelState() {
	g.mu.Lock()
	g.confirmed = false
	g.m.BeginApply(DesiredState{Mode: ModeUnchanged})
	g.mu.Unlock()
	g.Kick()
}

// GrantNoTakeover handles the owner's request not to take over for d. An error is a refusal.
func (g *Gate) GrantNoTakeover(owner string, epoch uint64, d time.Duration) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.m.GrantOath(owner, epoch, d, g.cfg.Clock.Now())
}

// Admit waits until the local PostgreSQL may be promoted. If ctx is done first, the error gives the reason for the refusal.
func (g *Gate) Admit(ctx context.Context) error {
	for {
		g.mu.Lock()
		ok, reason := g.m.Admit(g.cfg.Clock.Now())
		change := g.change
		g.mu.Unlock()
		if ok && g.cfg.PersistAdmission != nil {
			if err := g.cfg.PersistAdmission(); err != nil {
				return fmt.Errorf("record that this node may be promoted: %w", err)
			}
		}
		if ok {
			return nil
		}
		g.Kick()
		t := time.NewTimer(g.timers().PollInterval)
		select {
		case <-ctx.Done():
			t.Stop()
			return errors.New("this node may not be promoted: " + reason)
		case <-change:
		case <-t.C:
		}
		t.Stop()
	}
}

// Extend renews the lease once for d before a planned daemon restart, and returns when the renewal is committed and applied to
// the kernel. A node that is not the owner instead keeps its gate open for readers for d.
func (g *Gate) Extend(ctx context.Context, d time.Duration) error {
	g.mu.Lock()
	if !g.m.isOwner() || !g.m.wasPrimary || g.m.distrustReason != "" {
		g.m.ExtendReplica(d)
		g.mu.Unlock()
		g.syncKernel(ctx)
		return nil
	}
	g.m.Extend(d)
	g.mu.Unlock()
	for {
		g.Kick()
		g.mu.Lock()
		isCommitted := !g.m.IsExtending()
		isInKernel := g.confirmed && g.applied.Mode == ModeOwner && g.applied.Until.Mono >= g.m.leaseExpiry.Mono
		isOwner := g.m.isOwner()
		g.mu.Unlock()
		if (isCommitted && isInKernel) || !isOwner {
			return nil
		}
		t := time.NewTimer(10 * time.Millisecond)
		select {
		case <-ctx.Done():
			t.Stop()
			g.mu.Lock()
			g.m.CancelExtend() // or all later records would promise d
			g.mu.Unlock()
			return errors.New("extend the write lease: " + ctx.Err().Error())
		case <-t.C:
		}
	}
}
