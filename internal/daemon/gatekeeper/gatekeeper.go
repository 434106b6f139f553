package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/gate"
	"pgha/internal/gate/kernel"
	"pgha/internal/host/metrics"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

// restartLeaseTTL is the write lease taken before a planned daemon restart: long enough to exit, start, and find the etcd leader again.
const restartLeaseTTL = 12 * time.Second

// postgresRestartTimeout limits how long a PostgreSQL restart counts as intentional.
const postgresRestartTimeout = 60 * time.Second

// Keeper runs a data node's gate. It is nil on a witness.
type Keeper struct {
	Gate     *gate.Gate
	Kernel   *kernel.Kernel
	Stats    *postgres.Reader
	Renewals *metrics.Renewals // write lease renewals

	n       *node.Node
	host    Host
	sizes   atomic.Pointer[postgres.Sizes] // nil if unknown
	reactor *reactor
	adapter *kernelAdapter
	router  router
	planned atomic.Pointer[plannedStop]

	announced  atomic.Pointer[announcedHold]
	caughtUpAt atomic.Pointer[time.Time] // when CatchUp last returned

	unblocking atomic.Bool // unblockPromotion runs
	stalled    atomic.Bool // commits wait for a standby that makes no progress

	mu               sync.Mutex
	unsavedFailovers []gate.Failover
	failoverCounts   map[string]int // to this node, by kind
}

// Host holds the Keeper's dependencies on the local node.
type Host struct {
	Log      *slog.Logger
	Owners   install.Owners
	Watcher  *postgres.Watcher
	Programs *programs.Manager
	Holds    *programs.Holds
	// WasReplica is set if an earlier daemon last opened the gate in replica mode.
	WasReplica bool
	// DistrustReason is the reason why the gate must not trust the local etcd member, or "".
	DistrustReason string
	// EtcdVerified reports whether that member's hash was compared with the others' since startup.
	EtcdVerified func() bool
	// BeforePromote and BeforeStop are called just before the local PostgreSQL is promoted or stopped.
	BeforePromote, BeforeStop func()
	// ConfigureHeartbeat configures the heartbeat process. It is nil if there is none.
	ConfigureHeartbeat func(gate.HeartbeatConfig)
}

// reasonEtcdUnverified explains why promotions are refused right after startup.
const reasonEtcdUnverified = "this node's etcd data has not been verified against the other members yet"

// New installs the gate, closed unless an earlier daemon left it open.
func New(ctx context.Context, n *node.Node, host Host) (*Keeper, error) {
	k, err := kernel.New(host.Log, n.Config.Ports.Postgres)
	if err != nil {
		return nil, fmt.Errorf("open nftables (required for fencing): %w", err)
	}
	if err := k.Install(ctx); err != nil {
		return nil, fmt.Errorf("install the fencing gate: %w", err)
	}
	previous, err := k.Read(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the fencing gate: %w", err)
	}
	g := &Keeper{n: n, host: host, Kernel: k, adapter: &kernelAdapter{k: k}, Renewals: metrics.NewRenewals(),
		failoverCounts: map[string]int{Failover: 0, Switchover: 0}}
	g.adapter.replica.Store(host.WasReplica)
	g.router.init(g)
	c := gate.Config{
		Self: n.Config.Name, Timers: gateTimers(n, n.World().Settings.Profile),
		Store: n.GateStore(), Kernel: g.adapter, Peers: gatePeers{n}, Remediator: g,
		OnChange: g.onGateChange, OnFailover: g.onFailover, OnRenewal: g.onRenewal, Log: host.Log,
		PersistAdmission: g.persistAdmission, Admitted: g.hasPendingAdmission(), ConfigureHeartbeat: host.ConfigureHeartbeat,
	}
	now := gate.SystemClock{}.Now()
	switch {
	case previous.Remaining > 0: // even if the heartbeat lease has expired
		c.OpenUntil = now.Add(previous.Remaining + gate.Margin(previous.Remaining))
	case previous.Role != "": // closed only because the wall clock is past the guard
		c.OpenUntil = now.Add(restartLeaseTTL)
	}
	g.Gate = gate.New(c)
	g.Gate.Distrust(host.DistrustReason)
	g.Gate.SetRemote(n.World().IsRemote(n.Config.Name))
	if !host.EtcdVerified() {
		g.Gate.DeferOwnership(reasonEtcdUnverified)
	}
	g.Stats = postgres.NewReader(postgres.ReaderConfig{SocketDir: n.Paths.PostgresSocket(),
		Port: n.Config.Ports.Postgres, User: patroni.MonitorUser})
	g.reactor = &reactor{g: g, watcher: host.Watcher, gate: g.Gate}
	return g, nil
}

// Start runs the Keeper until stop is called, which leaves the gate unchanged. It keeps running during shutdown, so that an owner
// can release the gate once PostgreSQL has exited.
func (g *Keeper) Start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { g.run(ctx) })
	return func() {
		cancel()
		wg.Wait()
		g.Stats.Close()
	}
}

// Status returns the gate's status, or the zero value if g is nil.
func (g *Keeper) Status() gate.Status {
	if g == nil {
		return gate.Status{}
	}
	return g.Gate.Status()
}

// IsPrimary reports whether clients write to this node.
func (g *Keeper) IsPrimary() bool {
	s := g.Status()
	return s.Self && s.State == gate.Open
}

// IsReplicaMode reports whether the gate was last opened in replica mode.
func (g *Keeper) IsReplicaMode() bool { return g.adapter.replica.Load() }

// Sizes returns the database sizes, or nil if they are unknown.
func (g *Keeper) Sizes() *postgres.Sizes { return g.sizes.Load() }

// ExtendLeaseForRestart extends the write lease to cover a daemon restart.
func (g *Keeper) ExtendLeaseForRestart() error {
	if g == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	return g.Gate.Extend(ctx, restartLeaseTTL)
}

func (g *Keeper) namesOtherLeader(e *clientv3.Event) bool {
	return e.Type == clientv3.EventTypePut && string(e.Kv.Key) == patroni.Prefix(g.n.Config.Cluster)+patroni.KeyLeader &&
		string(e.Kv.Value) != g.n.Config.Name
}

// WatchEtcd passes each new record to the gate, and wakes it when Patroni's keys change. Without it, the gate's polling would see
// the same changes slightly later.
func (g *Keeper) WatchEtcd(ctx context.Context, c *clientv3.Client) {
	if g == nil {
		return
	}
	for _, prefix := range []string{g.n.GateKey(), patroni.Prefix(g.n.Config.Cluster)} {
		go func() {
			for ctx.Err() == nil {
				watchCtx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
				for r := range c.Watch(watchCtx, prefix, clientv3.WithPrefix()) {
					switch {
					case r.Err() != nil:
					case g.Gate.Status().Self:
						// The successor waits for the write lease, while PostgreSQL here may still be archiving its last WAL.
						if slices.ContainsFunc(r.Events, g.namesOtherLeader) {
							g.Gate.RequestRead()
						}
					case len(r.Events) == 1 && string(r.Events[0].Kv.Key) == g.n.GateKey():
						g.Gate.HandleWatchEvent(r.Events[0].Kv.Value, r.Events[0].Kv.ModRevision)
					default:
						g.Gate.Kick()
					}
				}
				cancel()
				poll.Sleep(ctx, 500*time.Millisecond)
			}
		}()
	}
}

func (g *Keeper) run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { _ = g.Gate.Run(ctx) }) // returns only when ctx is done
	wg.Go(func() { _ = g.host.Watcher.Run(ctx) })
	wg.Go(func() { g.forwardProbes(ctx) })
	wg.Go(func() { g.reportRoleChanges(ctx) })
	wg.Go(func() { g.n.RunWithRestart(ctx, api.CodeGateWatch, g.watchKernel) })
	wg.Go(func() { g.reactor.run(ctx) })
	wg.Go(func() { g.guardCancels(ctx) })
	wg.Go(func() { g.watchOverload(ctx) })
	wg.Go(func() { g.limitBacklog(ctx) })
	wg.Go(func() { g.pollSizes(ctx) })
	wg.Go(func() { g.n.RunWithRestart(ctx, api.CodePromotionHook, g.serveHook) })
	wg.Wait()
}

// forwardProbes reports the state of PostgreSQL and Patroni to the gate after each probe.
func (g *Keeper) forwardProbes(ctx context.Context) {
	var gone, restarting bool
	var exitedAt time.Time
	var lastReplicaProbe postgres.Probe
	lastPrimary := g.loadLastPrimary()
	var systemID string
	pid := 0
	lastAnswer := time.Now() // of a primary; reset in other states
	g.host.Watcher.Follow(ctx, func(p postgres.Probe) {
		// A replica that no longer streams knows only the timeline of its last checkpoint. Its real timeline never decreases.
		if p.Kind == postgres.Recovery {
			if p.PID == lastReplicaProbe.PID {
				p.Timeline = max(p.Timeline, lastReplicaProbe.Timeline)
			}
			lastReplicaProbe = p
		}
		promoted := p.Kind == postgres.Primary && lastPrimary != postmaster{p.PID, p.Started}
		if promoted {
			lastPrimary = postmaster{p.PID, p.Started}
		}
		if p.PID != pid || systemID == "" {
			pid, systemID = p.PID, patroni.SystemID(g.n.Config.Postgres.DataDir)
		}
		l := gate.LocalState{
			At: instantAt(p.At), SystemID: systemID, Timeline: p.Timeline, Received: p.ReceivedLSN,
			Replayed: p.ReplayedLSN, StreamedAt: p.StreamedAt,
			PatroniUp: g.isPatroniUp(),
			Stopping:  g.host.Holds.IsDownExpected(),
		}
		l.WAL, l.Acked = g.endOfWAL(p), acknowledgedLSN(p)
		l.Process, l.WasPrimary = processState(p, lastPrimary)
		if l.Process != gate.Primary || p.Kind == postgres.Primary {
			lastAnswer = time.Now()
		}
		g.n.Problem(api.CodePostgresAccess, lockoutError(p, time.Since(lastAnswer)))
		g.clearDemotionProblem(p.Kind)
		switch {
		case p.Kind == postgres.Gone && !gone: // just exited: check for a planned restart
			exitedAt = time.Now()
			restarting = g.host.Holds.IsRestarting() || g.isRestartingPostgres(ctx)
		case p.Kind == postgres.Primary || p.Kind == postgres.Recovery:
			restarting = false
		}
		gone = p.Kind == postgres.Gone
		l.Restarting = p.Stopping || (p.Kind == postgres.Gone || p.Kind == postgres.Starting) &&
			restarting && time.Since(exitedAt) < postgresRestartTimeout && !l.Stopping
		g.Gate.SetLocal(l)
		if promoted { // after the gate update, which clients are waiting for
			g.saveLastPrimary(lastPrimary)
		}
	})
}

// isPatroniUp reports whether Patroni passed its last health check.
func (g *Keeper) isPatroniUp() bool {
	st := g.host.Programs.Patroni.Status()
	return st.State == supervisor.Running && st.Health.Err == "" && !st.Health.Checked.IsZero()
}

// processState returns PostgreSQL's state and, if it is hung, whether it was a primary. A postmaster seen as a primary remains a
// primary until it exits, even if pgha cannot connect because all slots are taken or its role may not log in.
func processState(p postgres.Probe, lastPrimary postmaster) (state gate.ProcessState, wasPrimary bool) {
	same := p.PID != 0 && lastPrimary == (postmaster{p.PID, p.Started})
	if same && p.Kind == postgres.Unknown {
		return gate.Primary, false
	}
	return gate.ProcessState(p.Kind), same && p.Kind == postgres.Hung
}

// lockoutError returns an error with a remedy once a primary has refused pgha's connections for 10 s.
func lockoutError(p postgres.Probe, since time.Duration) error {
	if since < 10*time.Second {
		return nil
	}
	return fmt.Errorf("%s. Clients are still served, but PostgreSQL is unmonitored: "+
		"close sessions if all connection slots are in use; if %[2]s may not log in, run ALTER ROLE %[2]s LOGIN as another superuser", p.Err, patroni.Superuser)
}

// instantAt converts a reading of the watcher's monotonic clock, which the gate shares, to an Instant. The wall time is the
// current time minus the reading's age.
func instantAt(mono time.Duration) gate.Instant {
	now := gate.SystemClock{}.Now()
	return gate.Instant{Mono: mono, Wall: now.Wall - int64(now.Mono-mono)}
}

// isRestartingPostgres asks Patroni whether it is restarting PostgreSQL.
func (g *Keeper) isRestartingPostgres(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 250*time.Millisecond)
	defer cancel()
	state, err := g.n.PatroniAt(g.n.World(), g.n.Config.Address, g.n.Config.Ports.Patroni).State(ctx)
	return err == nil && state == "restarting"
}

// watchKernel reinstalls the gate, closed, after another process has removed it.
func (g *Keeper) watchKernel(ctx context.Context) error {
	return g.Kernel.Watch(ctx, func() {
		for {
			err := g.Kernel.Install(ctx)
			if ctx.Err() != nil {
				return
			}
			g.n.Problem(api.CodeGate, err)
			if err == nil {
				g.Gate.InvalidateKernelState()
				return
			}
			poll.Sleep(ctx, 500*time.Millisecond) // keep retrying: the port is unfenced
		}
	})
}

// onGateChange must not block.
func (g *Keeper) onGateChange(s gate.Status) {
	g.speedUpPolling()
	g.n.Wake()
	g.router.setTarget(s)
}

func (g *Keeper) onFailover(f gate.Failover) {
	if g.n.State.Restored && !node.HasMember(g.n.World().Members, f.From) {
		return // the first start after a total loss takes over the lost primary's record, which is not a failover
	}
	f = includeHold(f, g.announced.Load())
	if !f.Returned { // otherwise the old owner has acknowledged nothing, whatever its settings
		f.Loss = lossWithSettings(f.Loss, g.n.Peers.LastReport(f.From).Postgres.Evidence)
	}
	g.mu.Lock()
	g.unsavedFailovers = append(g.unsavedFailovers, f)
	g.failoverCounts[FailoverKind(f)]++
	g.mu.Unlock()
	g.n.Wake()
	text := api.FailoverNoun(f) + " " + api.FailoverText(f)
	if !f.IsSwitchover() {
		text += ". " + api.LossText(f)
	}
	g.n.Event(api.EventRole, f.To, api.ActorPgha, "%s", text)
	g.n.Log.Debug("failover complete", "from", f.From, "to", f.To, "epoch", f.Epoch,
		"kind", string(f.Kind), "total_ms", f.Total().Milliseconds(),
		"detect_ms", f.Detect.Milliseconds(), "fence_ms", f.Fence.Milliseconds(), "admit_ms", f.Admit.Milliseconds(),
		"promote_ms", f.Promote.Milliseconds(), "route_ms", f.Route.Milliseconds())
}

// FailoverCounts returns the number of failovers to this node by kind.
func (g *Keeper) FailoverCounts() map[string]int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.failoverCounts)
}

func (g *Keeper) onRenewal(took time.Duration, committed bool, err error) {
	result := metrics.RenewalOK
	switch {
	case err != nil:
		result = metrics.RenewalFailed
	case !committed:
		result = metrics.RenewalRefused
	}
	g.Renewals.Observe(result, took)
}

// RestartPatroni implements gate.Remediator.
func (g *Keeper) RestartPatroni(reason string) {
	if err := g.host.Programs.KillPatroni(reason); err != nil {
		g.n.Log.Error("cannot stop Patroni", "why", reason, "err", err) // retried if still necessary
	}
}

// StopPostgres implements gate.Remediator. It kills PostgreSQL and restarts Patroni, which then sees that it is not the leader.
func (g *Keeper) StopPostgres(reason string) {
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		err := g.host.Programs.KillPatroni(reason)
		if k := g.host.Watcher.Latest().Kind; k != postgres.Gone && !g.Gate.Status().Self {
			g.n.Log.Warn("killing PostgreSQL", "why", reason)
			err = errors.Join(err, postgres.Kill(ctx, g.n.Config.Postgres.DataDir))
		}
		g.n.Problem(api.CodeDemotion, err)
	}()
}

// clearDemotionProblem clears a StopPostgres failure once PostgreSQL is no longer writable. It may exit late or be stopped externally.
func (g *Keeper) clearDemotionProblem(state postgres.Kind) {
	if state == postgres.Gone || state == postgres.Recovery {
		g.n.Problem(api.CodeDemotion, nil)
	}
}

// Report returns the gate's status together with its state in the kernel.
func (g *Keeper) Report(ctx context.Context) *api.GateReport {
	r := &api.GateReport{Status: g.Gate.Status()}
	st, err := g.Kernel.Read(ctx)
	switch {
	case err != nil:
		r.Error = err.Error()
	case !st.Installed:
		r.Error = "the fencing gate's nftables rules are missing: this node cannot be fenced"
	}
	r.Open, r.OpenAs, r.Remaining, r.Dropped = st.Open, string(st.Role), st.Remaining, st.Dropped.Packets
	return r
}

// Reconcile applies the cluster settings to the gate and stores pending failover records.
func (g *Keeper) Reconcile(ctx context.Context, w node.World) error {
	g.Gate.SetTimers(gateTimers(g.n, w.Settings.Profile))
	g.Gate.SetRemote(w.IsRemote(g.n.Config.Name) && w.MovingTo != g.n.Config.Name)
	g.mu.Lock()
	unsaved := g.unsavedFailovers
	g.unsavedFailovers = nil
	g.mu.Unlock()
	for i, f := range unsaved {
		if err := g.n.RecordFailover(ctx, f); err != nil {
			g.mu.Lock()
			g.unsavedFailovers = append(unsaved[i:], g.unsavedFailovers...)
			g.mu.Unlock()
			return err
		}
	}
	return nil
}

// The kinds by which failovers are counted.
const (
	Failover   = "failover"
	Switchover = "switchover"
)

// FailoverKind returns the metric label for a change of primary: Switchover or Failover.
func FailoverKind(f gate.Failover) string {
	if f.IsSwitchover() {
		return Switchover
	}
	return Failover
}

// lossWithSettings withdraws gate.LossNone unless the old primary's last report shows that its settings were safe.
func lossWithSettings(loss gate.Loss, e *api.Evidence) gate.Loss {
	switch {
	case loss != gate.LossNone:
		return loss
	case e == nil || !e.Looked:
		return gate.LossUnknownSettings
	}
	for _, d := range e.Dangers {
		if d.Commits {
			return gate.LossUnsafeSettings
		}
	}
	return loss
}
