package gate

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"pgha/tests/kit/safety"
)

// newWorld builds the cluster for a seed.
func newWorld(seed uint64, disabled guards, tracing bool) *world {
	w := &world{seed: seed, rng: rand.New(rand.NewPCG(seed, 7)), disabled: disabled, timers: TimersFor("fast"), tracing: tracing}
	switch n := w.rng.IntN(10); n {
	case 0:
		w.timers = TimersFor("steady")
	case 1:
		w.timers = TimersFor("wide")
	case 2, 3, 4, 5, 6:
		if w.timers = TimersFor("instant"); w.chance(300_000) { // safety must not depend on the timers' ratios
			w.timers.RenewInterval, w.timers.TxnTimeout = 150*time.Millisecond, 100*time.Millisecond
		}
	}
	names := []string{"a", "b", "w"}
	if w.chance(120_000) || seed >= firstSiteSeed || isLosslessSeed(seed) && seed%4 == 0 {
		names = []string{"a", "b", "c", "w"}
	}
	first := &branch{timeline: 1}
	w.branches = []*branch{first}
	e := &etcd{w: w, leases: map[int64]time.Duration{}, synchronous: w.chance(700_000), rev: 1, configRev: 1}
	w.etcd = e
	for i, name := range names {
		h := &host{w: w, id: i, name: name, data: name != "w", up: true, net: true, store: e,
			rate: 0.98 + 0.04*w.rng.Float64(), mono: w.between(time.Hour, 100*time.Hour), wall: w.rng.Int64N(1e15)}
		h.slew = 1
		switch w.rng.IntN(4) {
		case 0: // the worst clocks
			h.rate = []float64{0.98, 1.02}[w.rng.IntN(2)]
		case 1: // the adjusted clock is being slewed
			h.rate, h.slew = 0.9995+0.001*w.rng.Float64(), []float64{1 - 1/12., 1 + 1/12.}[w.rng.IntN(2)]
		}
		h.pgha.h, h.heartbeat.h, h.pat.h, h.pg.h = h, h, h, h
		h.oldVersion = w.chance(50_000)
		if w.chance(200_000) {
			h.heartbeat.dropPeerPeriod = 2 + w.rng.IntN(3)
		}
		w.hosts = append(w.hosts, h)
		if h.data {
			w.data = append(w.data, h)
		}
	}
	e.raftLeader = w.rng.IntN(len(w.hosts))
	newer := w.chance(500_000)
	retry := []time.Duration{4 * time.Second, 9 * time.Second}[w.rng.IntN(2)]
	for i, h := range w.data {
		h.pg.branch, h.pg.state, h.pg.primary = first, Recovery, i == 0
		h.pg.start()
		h.pat.restartsAsPrimary, h.pat.retryTimeout = newer, retry
		h.pat.start()
		h.pat.keepAlive()
		h.pat.after(w.between(0, patroniLoopInterval), h.pat.wake)
		w.after(w.between(0, 300*time.Millisecond), h.runClient)
	}
	w.data[0].pg.state = Primary
	e.leader, e.leaderLease = "a", w.data[0].pat.lease
	e.setSync("a", nil)
	if !w.chance(100_000) {
		e.rev++
		e.rec, e.recordRev = &Record{Owner: "a", Epoch: 1, Seq: 1, PromiseMS: w.timers.Promise.Milliseconds(), State: Promoting}, e.rev
	}
	if seed >= firstSiteSeed {
		w.planSites()
	}
	for _, h := range w.hosts {
		h.pgha.boot()
		h.heartbeat.boot()
	}
	w.counts.schedules = 1
	w.planFaults()
	return w
}

// recoveryTimeout is how long a cluster may take to serve again. The simulation does not kill a hung Patroni, so its lease must
// expire first.
const recoveryTimeout = time.Minute

// runSchedule injects the faults and then waits for recovery.
func (w *world) runSchedule() *world {
	w.run(horizon + 6*time.Second)
	if w.violation != "" {
		return w
	}
	w.heal()
	end := w.healedAt + recoveryTimeout
	for good := 0; w.violation == "" && good < 3; {
		w.run(w.now + time.Second)
		if w.isHealthy() && !w.isMoving() {
			good++
			continue
		}
		good = 0
		if w.now > end {
			w.fail(invariantRecovery, "%s after all faults were over: %s", recoveryTimeout, w.describe())
		}
	}
	return w
}

func (w *world) heal() {
	w.healedAt = w.now
	w.logf(nil, "HEALED: no more faults")
	w.flakyUntil, w.etcd.noQuorumUntil, w.cutLinks = 0, 0, [4][4]bool{}
	w.unpause()
	w.etcd.target = ""
	for _, h := range w.hosts {
		h.net, h.kernelFailsUntil, h.pg.restarting = true, 0, false
	}
	w.checkInvariants()
}

// isHealthy reports whether there is exactly one writable, open primary, named by both the leader key and the record.
func (w *world) isHealthy() bool {
	var open *host
	for _, h := range w.data {
		if h.pg.state == Primary && h.pg.running() && h.isGateOpen() {
			open = h
		}
		if h.pg.state == Primary && h.name != w.etcd.leader {
			return false
		}
	}
	r := w.etcd.rec
	return open != nil && w.etcd.leader == open.name && r != nil && r.Owner == open.name && r.State == Open
}

func (w *world) describe() string {
	s := fmt.Sprintf("leader key %q, sync %+v", w.etcd.leader, w.etcd.sync)
	if w.etcd.rec != nil {
		s += " record " + w.etcd.rec.Encode()
	}
	for _, h := range w.data {
		s += fmt.Sprintf("; %s: PostgreSQL %s, passes %t", h.name, h.pg.state, h.isGateOpen())
	}
	return s
}

// failure is a schedule in which an invariant was broken.
type failure struct {
	seed      uint64
	violation string
}

// exploreWithAllGuards is explore for the unchanged gate. It reports a violation with its trace.
func exploreWithAllGuards(t *testing.T, first uint64, n int) counts {
	t.Helper()
	c, bad := explore(first, n, 0)
	if bad != nil {
		reportViolation(t, *bad, newWorld(bad.seed, 0, true).runSchedule().trace(120))
	}
	return c
}

// explore runs the schedules of n seeds on all CPUs until one fails. It returns the failure with the lowest seed found.
func explore(first uint64, n int, disabled guards) (counts, *failure) {
	const block = 64
	var (
		mu    sync.Mutex
		wg    sync.WaitGroup
		next  int
		total counts
		found *failure
	)
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			var c counts
			for {
				mu.Lock()
				from := next
				next += block
				stop := found != nil || from >= n
				mu.Unlock()
				if stop {
					break
				}
				for i := from; i < min(from+block, n); i++ {
					w := newWorld(first+uint64(i), disabled, false).runSchedule()
					c.add(w.counts)
					if w.violation != "" {
						mu.Lock()
						if found == nil || w.seed < found.seed {
							found = &failure{w.seed, w.violation}
						}
						mu.Unlock()
						break
					}
				}
			}
			mu.Lock()
			total.add(c)
			mu.Unlock()
		})
	}
	wg.Wait()
	return total, found
}

// TestShortSimulation plays the first schedules of TestSimulation.
func TestShortSimulation(t *testing.T) { simulate(t, 1, 300) }

// reportViolation fails the test with a violated invariant, and marks safety violations as such.
func reportViolation(t *testing.T, bad failure, trace string) {
	t.Helper()
	text := fmt.Sprintf("PGHA_SEED=%d: %s\n%s", bad.seed, bad.violation, trace)
	switch invariant, _, _ := strings.Cut(bad.violation, ":"); invariant {
	case invariantOneWriter, invariantLeaderIsOwner, invariantReplicaGate:
		safety.SplitBrain.Fatalf(t, "%s", text)
	case invariantNoLostCommit:
		safety.LostCommits.Fatalf(t, "%s", text)
	case invariantRecovery:
		safety.NoRecovery.Fatalf(t, "%s", text)
	case invariantUniqueTimeline:
		safety.WrongHistory.Fatalf(t, "%s", text)
	default:
		t.Fatal(text)
	}
}

// simulate plays n schedules, starting at the seed first, and checks invariants and coverage.
func simulate(t *testing.T, first uint64, n int) {
	t.Helper()
	// Most allocations are short-lived.
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	start := time.Now()
	c := exploreWithAllGuards(t, first, n)
	took := time.Since(start)
	t.Logf("%d schedules in %s (%.0f/s), %d events, %d faults: %d takeovers, %d claims, %d creations, %d releases, %d oaths, %d restarts of the daemon, %d admissions, %d promotions, %d writes acknowledged, %d answers stopped, %d takeovers before the promise was over",
		c.schedules, took.Round(time.Second), float64(c.schedules)/took.Seconds(),
		c.events, c.faults, c.takeovers, c.claims, c.creates, c.releases,
		c.oaths, c.restarts, c.admissions, c.promotions, c.acks, c.blockedAcks, c.earlyTakeovers)
	// A simulation in which nothing happens proves nothing.
	for _, minimum := range []struct {
		name string
		got  int
		per  int // schedules
	}{
		{"faults", c.faults, 1}, {"takeovers", c.takeovers, 4}, {"claims", c.claims, 30}, {"creations", c.creates, 20},
		{"releases", c.releases, 5}, {"oaths", c.oaths, 10}, {"restarts of the daemon", c.restarts, 8},
		{"admissions", c.admissions, 4}, {"promotions", c.promotions, 4},
		{"writes acknowledged", c.acks, 1}, {"answers stopped", c.blockedAcks, 40},
		{"takeovers before the promise was over", c.earlyTakeovers, 40}, {"beats taken from the watch", c.watched, 1},
	} {
		if minimum.got < c.schedules/minimum.per {
			t.Errorf("%d %s in %d schedules: fewer than one in %d", minimum.got, minimum.name, c.schedules, minimum.per)
		}
	}
}
