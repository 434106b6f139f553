package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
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

// restartPromise is the promise made before a planned restart of the daemon:
// time enough to end, start, and find etcd's leader again.
const restartPromise = 12 * time.Second

// restartingFor bounds how long Patroni is believed that it is restarting
// PostgreSQL on purpose.
const restartingFor = 60 * time.Second

// Keeper keeps a data node's gate. That of a witness is nil.
type Keeper struct {
	Gate   *gate.Gate
	Kernel *kernel.Kernel
	Stats  *postgres.Reader
	Beats  *metrics.Heartbeats // of the gate

	n       *node.Node
	host    Host
	sizes   atomic.Pointer[postgres.Sizes] // nil while they are not known
	reactor *reactor
	pass    *gateKernel
	router  router
	planned atomic.Pointer[plannedStop]

	unblocking atomic.Bool // unblockPromotion runs
	stalled    atomic.Bool // commits wait for a standby that makes no progress

	mu   sync.Mutex
	kept []gate.Failover // to this node, not yet stored
	won  map[string]int  // how many there were, by kind
}

// Host is what the package is given of this node.
type Host struct {
	Log      *slog.Logger
	Owners   install.Owners
	Watcher  *postgres.Watcher
	Programs *programs.Programs
	Holds    *programs.Holds
	// Replica says that an earlier daemon has last opened the gate for a replica.
	Replica bool
	// Distrust says why the gate is not to heed this node's etcd member, or "".
	Distrust string
	// Compared says whether that member was compared with the others since the start.
	Compared func() bool
	// Succeed hears that PostgreSQL is about to be promoted here, and LetStop that it is
	// about to stop.
	Succeed, LetStop func()
	// Heart brings this node's heart the gate's orders; nil: it has none.
	Heart func(gate.Orders)
}

// notCompared is why nobody is promoted right after a start.
const notCompared = "no comparison has shown yet whether this node's data of etcd is that of the others"

// New installs the gate, shut unless an earlier daemon has left it open.
func New(ctx context.Context, n *node.Node, host Host) (*Keeper, error) {
	k, err := kernel.New(host.Log, n.Config.Ports.Postgres)
	if err != nil {
		return nil, fmt.Errorf("open nftables (the gate needs them): %w", err)
	}
	if err := k.Install(ctx); err != nil {
		return nil, fmt.Errorf("install the gate: %w", err)
	}
	was, err := k.Read(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the gate: %w", err)
	}
	g := &Keeper{n: n, host: host, Kernel: k, pass: &gateKernel{k: k}, Beats: metrics.NewHeartbeats(), won: map[string]int{Failover: 0, Switchover: 0}}
	g.pass.replica.Store(host.Replica)
	g.router.init(g)
	c := gate.Config{
		Self: n.Config.Name, Timers: gate.TimersOf(n.World().Settings.Profile),
		Store: n.GateStore(), Kernel: g.pass, Peers: gatePeers{n}, Actor: g,
		Changed: g.changed, Failover: g.failedOver, Beaten: g.beaten, Log: host.Log,
		Permit: g.permit, Permitted: g.permitted(), Heart: host.Heart,
	}
	now := gate.SystemClock{}.Now()
	switch {
	case was.Remaining > 0: // be it that contact is wanting now
		c.Held = now.Add(was.Remaining + gate.Margin(was.Remaining))
	case was.Role != "": // the wall clock has gone ahead: only that keeps it shut
		c.Held = now.Add(restartPromise)
	}
	g.Gate = gate.New(c)
	g.Gate.Distrust(host.Distrust)
	if !host.Compared() {
		g.Gate.Defer(notCompared)
	}
	g.Stats = postgres.NewReader(postgres.ReaderConfig{SocketDir: n.Paths.PostgresSocket(), Port: n.Config.Ports.Postgres, User: patroni.MonitorUser})
	g.reactor = &reactor{g: g, watcher: host.Watcher, gate: g.Gate}
	return g, nil
}

// Start starts what keeps the gate. It goes on while the node stops, so that an owner can
// say that its PostgreSQL is gone, until end is called. The gate stays as it is then.
func (g *Keeper) Start(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { g.run(ctx) })
	return func() {
		cancel()
		wg.Wait()
		g.Stats.Close()
	}
}

// Status is what the gate says; the zero value before there is one.
func (g *Keeper) Status() gate.Status {
	if g == nil {
		return gate.Status{}
	}
	return g.Gate.Status()
}

// IsPrimary says whether clients write to this node.
func (g *Keeper) IsPrimary() bool {
	s := g.Status()
	return s.Self && s.State == gate.Open
}

// AsReplica says whether the gate was last opened for a replica.
func (g *Keeper) AsReplica() bool { return g.pass.replica.Load() }

// Sizes are those of PostgreSQL's databases, nil while they are not known.
func (g *Keeper) Sizes() *postgres.Sizes { return g.sizes.Load() }

// PromiseRestart makes a promise that lasts until the next daemon is there.
func (g *Keeper) PromiseRestart() error {
	if g == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	return g.Gate.Extend(ctx, restartPromise)
}

// WatchEtcd tells the gate of each new record, and has it look again as soon as Patroni's
// keys change. Without it the gate's own reads would find the same a moment later.
func (g *Keeper) WatchEtcd(ctx context.Context, c *clientv3.Client) {
	if g == nil {
		return
	}
	for _, prefix := range []string{g.n.GateKey(), patroni.Prefix(g.n.Config.Cluster)} {
		go func() {
			for ctx.Err() == nil {
				watched, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
				for r := range c.Watch(watched, prefix, clientv3.WithPrefix()) {
					switch {
					case r.Err() != nil || g.Gate.Status().Self:
					case len(r.Events) == 1 && string(r.Events[0].Kv.Key) == g.n.GateKey():
						g.Gate.Watched(r.Events[0].Kv.Value, r.Events[0].Kv.ModRevision)
					default:
						g.Gate.Kick()
					}
				}
				cancel()
				node.Sleep(ctx, 500*time.Millisecond)
			}
		}()
	}
}

// run keeps the gate until ctx ends.
func (g *Keeper) run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { _ = g.Gate.Run(ctx) }) // it ends with ctx alone
	wg.Go(func() { _ = g.host.Watcher.Run(ctx) })
	wg.Go(func() { g.feed(ctx) })
	wg.Go(func() { g.tellRoles(ctx) })
	wg.Go(func() { g.n.RunWithRestart(ctx, api.CodeGateWatch, g.watchKernel) })
	wg.Go(func() { g.reactor.run(ctx) })
	wg.Go(func() { g.guardCancels(ctx) })
	wg.Go(func() { g.watchOverload(ctx) })
	wg.Go(func() { g.readSizes(ctx) })
	wg.Go(func() { g.n.RunWithRestart(ctx, api.CodePromotionHook, g.serveHook) })
	wg.Wait()
}

// feed tells the gate what PostgreSQL and Patroni do.
func (g *Keeper) feed(ctx context.Context) {
	var gone, restarting bool
	var since time.Time        // when PostgreSQL has ended
	var replica postgres.Probe // the last one that told of a replica
	served := g.served()
	var system string // of the data that the postmaster runs on
	pid := 0
	answered := time.Now() // when PostgreSQL last did, or had no reason to
	g.host.Watcher.Follow(ctx, func(p postgres.Probe) {
		// A replica that receives nothing any more knows its timeline from its last
		// checkpoint alone. It is never on an earlier one than it has been on.
		if p.Kind == postgres.Recovery {
			if p.PID == replica.PID {
				p.Timeline = max(p.Timeline, replica.Timeline)
			}
			replica = p
		}
		promoted := p.Kind == postgres.Primary && served != postmaster{p.PID, p.Started}
		if promoted {
			served = postmaster{p.PID, p.Started}
		}
		if p.PID != pid || system == "" {
			pid, system = p.PID, patroni.SystemID(g.n.Config.Postgres.DataDir)
		}
		l := gate.Local{
			At: moment(p.At), System: system, Timeline: p.Timeline, Received: p.ReceivedLSN, Replayed: p.ReplayedLSN, StreamedAt: p.StreamedAt,
			PatroniUp: g.patroniUp(),
			Stopping:  g.host.Holds.Down(),
		}
		l.WAL, l.Acked = g.endOfWAL(p), acknowledgedLSN(p)
		l.Process, l.WasPrimary = processOf(p, served)
		if l.Process != gate.Primary || p.Kind == postgres.Primary {
			answered = time.Now()
		}
		g.n.Problem(api.CodePostgresAccess, shutOut(p, time.Since(answered)))
		g.demoted(p.Kind)
		switch {
		case p.Kind == postgres.Gone && !gone: // it has just ended: on purpose?
			since = time.Now()
			restarting = g.host.Holds.Restarting() || g.patroniRestarts(ctx)
		case p.Kind == postgres.Primary || p.Kind == postgres.Recovery:
			restarting = false
		}
		gone = p.Kind == postgres.Gone
		l.Restarting = p.Stopping || (p.Kind == postgres.Gone || p.Kind == postgres.Starting) && restarting && time.Since(since) < restartingFor && !l.Stopping
		g.Gate.Local(l)
		if promoted { // clients wait for the gate first
			g.noteServed(served)
		}
	})
}

// patroniUp reports whether Patroni has passed its last health check.
func (g *Keeper) patroniUp() bool {
	st := g.host.Programs.Patroni.Status()
	return st.State == supervisor.Running && st.Health.Err == "" && !st.Health.Checked.IsZero()
}

// processOf says what PostgreSQL does, and of one that hangs whether it took writes. One
// that was seen to take writes goes on with it until its postmaster ends, also where it lets
// clients in and pgha not, as all connections are taken or pgha's role may not log in.
func processOf(p postgres.Probe, served postmaster) (does gate.Process, was bool) {
	same := p.PID != 0 && served == (postmaster{p.PID, p.Started})
	if same && p.Kind == postgres.Unknown {
		return gate.Primary, false
	}
	return gate.Process(p.Kind), same && p.Kind == postgres.Hung
}

// shutOut says what to do about a primary that has not let pgha in for so long.
func shutOut(p postgres.Probe, since time.Duration) error {
	if since < 10*time.Second {
		return nil
	}
	return fmt.Errorf("%s. Clients go on, and nobody looks after it: end sessions if they have taken all connections; if %[2]s may not log in, run ALTER ROLE %[2]s LOGIN as another superuser", p.Err, patroni.Superuser)
}

// moment turns the watcher's clock, which is the gate's, into a Moment. Its
// wall clock is that of now and so too late by the age of the probe: it is
// put back by that.
func moment(mono time.Duration) gate.Moment {
	now := gate.SystemClock{}.Now()
	return gate.Moment{Mono: mono, Wall: now.Wall - int64(now.Mono-mono)}
}

// patroniRestarts asks Patroni whether it is restarting PostgreSQL itself.
func (g *Keeper) patroniRestarts(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 250*time.Millisecond)
	defer cancel()
	state, err := g.n.PatroniAt(g.n.World(), g.n.Config.Address, g.n.Config.Ports.Patroni).State(ctx)
	return err == nil && state == "restarting"
}

// watchKernel puts the gate back, shut, when somebody has removed it.
func (g *Keeper) watchKernel(ctx context.Context) error {
	return g.Kernel.Watch(ctx, func() {
		for {
			err := g.Kernel.Install(ctx)
			if ctx.Err() != nil {
				return
			}
			g.n.Problem(api.CodeGate, err)
			if err == nil {
				g.Gate.Doubt()
				return
			}
			node.Sleep(ctx, 500*time.Millisecond) // without it nothing keeps clients off
		}
	})
}

// changed hears of each change of the gate; it must not block.
func (g *Keeper) changed(s gate.Status) {
	g.hurry()
	g.n.Wake()
	g.router.tell(s)
}

func (g *Keeper) failedOver(f gate.Failover) {
	if g.n.State.Restored && !node.HasMember(g.n.World().Members, f.From) {
		return // the first start after a total loss takes over the lost primary's record, which is not a failover
	}
	g.mu.Lock()
	g.kept = append(g.kept, f)
	g.won[KindOf(f)]++
	g.mu.Unlock()
	g.n.Wake()
	g.n.Event(api.EventRole, f.To, api.ActorPgha, "%s %s", f.Kind, api.FailoverText(f))
	g.n.Log.Debug("failover complete", "from", f.From, "to", f.To, "epoch", f.Epoch, "kind", string(f.Kind), "total_ms", f.Total().Milliseconds(),
		"detect_ms", f.Detect.Milliseconds(), "fence_ms", f.Fence.Milliseconds(), "admit_ms", f.Admit.Milliseconds(),
		"promote_ms", f.Promote.Milliseconds(), "route_ms", f.Route.Milliseconds())
}

// Failovers counts those to this node by their kind.
func (g *Keeper) Failovers() map[string]int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.won)
}

func (g *Keeper) beaten(took time.Duration, done bool, err error) {
	result := metrics.BeatOK
	switch {
	case err != nil:
		result = metrics.BeatFailed
	case !done:
		result = metrics.BeatRefused
	}
	g.Beats.Beat(result, took)
}

// RestartPatroni implements gate.Actor.
func (g *Keeper) RestartPatroni(why string) {
	if err := g.host.Programs.EndPatroni(why); err != nil {
		g.n.Log.Error("Patroni cannot be ended", "why", why, "err", err) // it is tried again where need be
	}
}

// StopPostgres implements gate.Actor: PostgreSQL ends at once, and a Patroni
// that starts anew sees that it is no leader.
func (g *Keeper) StopPostgres(why string) {
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		err := g.host.Programs.EndPatroni(why)
		if k := g.host.Watcher.Latest().Kind; k != postgres.Gone && !g.Gate.Status().Self {
			g.n.Log.Warn("killing PostgreSQL", "why", why)
			err = errors.Join(err, postgres.Kill(ctx, g.n.Config.Postgres.DataDir))
		}
		g.n.Problem(api.CodeDemotion, err)
	}()
}

// demoted takes a failure to stop PostgreSQL back once that takes no writes: it may end late,
// or by another's hand.
func (g *Keeper) demoted(does postgres.Kind) {
	if does == postgres.Gone || does == postgres.Recovery {
		g.n.Problem(api.CodeDemotion, nil)
	}
}

// Report tells how the gate is, also in the kernel.
func (g *Keeper) Report(ctx context.Context) *api.GateReport {
	r := &api.GateReport{Status: g.Gate.Status()}
	st, err := g.Kernel.Read(ctx)
	switch {
	case err != nil:
		r.Error = err.Error()
	case !st.Installed:
		r.Error = "the gate is not in the kernel: nothing is gated"
	}
	r.Open, r.OpenAs, r.Remaining, r.Dropped = st.Open, string(st.Role), st.Remaining, st.Dropped.Packets
	return r
}

// Reconcile brings the gate in line with the settings, and stores the records
// of failovers.
func (g *Keeper) Reconcile(ctx context.Context, w node.World) error {
	g.Gate.SetTimers(gate.TimersOf(w.Settings.Profile))
	g.mu.Lock()
	kept := g.kept
	g.kept = nil
	g.mu.Unlock()
	for i, f := range kept {
		if err := g.n.RecordFailover(ctx, f); err != nil {
			g.mu.Lock()
			g.kept = append(kept[i:], g.kept...)
			g.mu.Unlock()
			return err
		}
	}
	return nil
}

// What a failover is counted as.
const (
	Failover   = "failover"
	Switchover = "switchover"
)

// KindOf tells a switchover, in which the old primary says itself that it has
// shut its gate and Patroni appoints the next, from a primary that was lost.
func KindOf(f gate.Failover) string {
	if f.Kind == gate.Claim && f.Detect == 0 && f.Fence == 0 {
		return Switchover
	}
	return Failover
}
