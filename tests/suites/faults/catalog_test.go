//go:build full

package faults

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/tests/kit/lab"
)

// Limits on the longest write gap. They distinguish a gate-driven failover from waiting for Patroni's 60 s lease. They are not
// product guarantees: two cores run the cluster, its clients and the observers.
const (
	maxFailoverGap = 25 * time.Second
	// maxMinorGap is for faults that clients hardly notice.
	maxMinorGap = 10 * time.Second
)

var faults = slices.Concat(hostFaults, networkFaults, processFaults, etcdFaults, clockFaults, diskFaults, failedDiskFaults, rollbackFaults,
	losslessFaults, shutdownFaults, commitFaults, cpuFaults, sequenceFaults)

var hostFaults = []fault{
	{
		name: "power-off", description: "the primary's host loses power", expect: expectFailover, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			r.powerOff(r.primary)
			return func() { r.powerOn(r.primary) }
		},
	},
	{
		name: "data-power-off", description: "both data nodes lose power and return", expect: expectEither, maxGap: 4 * time.Minute,
		inject: func(r *trial) func() {
			r.powerOff(r.primary, r.replica)
			r.powerOn(r.primary)
			r.powerOn(r.replica)
			return func() {}
		},
	},
	{
		name: "replica-power-off", description: "the synchronous replica's host loses power",
		expect: expectNoFailover, minDuration: 10 * time.Second, maxGap: maxMinorGap,
		inject: func(r *trial) func() {
			r.powerOff(r.replica)
			return func() { r.powerOn(r.replica) }
		},
	},
	{
		name: "host-frozen", description: "all processes of the primary's host freeze for 30 s, then resume",
		expect: expectFailover, minDuration: 30 * time.Second, maxGap: maxFailoverGap, inject: freezePrimary,
	},
	{
		// Unless the launcher starts it, Patroni before 3.0.3 usually takes the primary role back here.
		name:        "host-frozen-to-failover",
		description: "all processes of the primary's host freeze, then resume right after the failover", quick: true,
		expect: expectFailover, maxGap: maxFailoverGap, inject: freezePrimary,
	},
	{
		name: "all-killed", description: "SIGKILL to every process of the primary's host; the kernel keeps running",
		expect: expectFailover, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			r.signal(r.primary, isAny, syscall.SIGKILL)
			return func() { r.must(r.Bed.Run(r.Context(), r.primary)) }
		},
	},
}

func freezePrimary(r *trial) func() {
	r.must(r.Host(r.primary).Freeze())
	return func() { r.must(r.Host(r.primary).Thaw()) }
}

var networkFaults = []fault{
	{
		name: "link-down", description: "the primary's link goes down", expect: expectFailover, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			r.must(r.Host(r.primary).LinkDown())
			// The failover happens while this command waits for the old primary.
			s, err := r.Status(timeoutContext(r.T, waitTimeout), r.replica)
			r.must(err)
			if strings.Contains(s.Verdict, "no replica can take over") {
				r.Errorf("a status that began before the failover advises: %v", s.ToDo)
			}
			return func() { r.must(r.Host(r.primary).LinkUp()) }
		},
	},
	{
		name: "link-silent", description: "the primary's packets are dropped in both directions",
		expect: expectFailover, minDuration: 15 * time.Second, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			r.must(r.Lab.Isolate(r.primary))
			return func() { r.must(r.Lab.Rejoin(r.primary)) }
		},
	},
	{
		name: "one-way-out", description: "packets from the primary to the other nodes are dropped",
		expect: expectFailover, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			return r.partitionOneWay(direction{r.primary, r.replica}, direction{r.primary, "witness"})
		},
	},
	{
		name: "one-way-in", description: "packets from the other nodes to the primary are dropped",
		expect: expectFailover, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			return r.partitionOneWay(direction{r.replica, r.primary}, direction{"witness", r.primary})
		},
	},
	{
		name: "one-way-to-replica", description: "packets from the primary to the replica are dropped",
		expect: expectEither, minDuration: 15 * time.Second, maxGap: time.Minute,
		inject: func(r *trial) func() { return r.partitionOneWay(direction{r.primary, r.replica}) },
	},
	{
		name: "one-way-from-replica", description: "packets from the replica to the primary are dropped",
		expect: expectEither, minDuration: 15 * time.Second, maxGap: time.Minute,
		inject: func(r *trial) func() { return r.partitionOneWay(direction{r.replica, r.primary}) },
	},
	{
		name: "triangle", description: "primary and replica cannot reach each other, but both reach the witness",
		expect: expectNoFailover, minDuration: 20 * time.Second, maxGap: maxMinorGap,
		inject: func(r *trial) func() { return r.partition(r.primary, r.replica) },
	},
	{
		name: "triangle-primary", description: "primary and witness cannot reach each other, but both reach the replica",
		expect: expectEither, minDuration: 20 * time.Second, maxGap: maxFailoverGap,
		inject: func(r *trial) func() { return r.partition(r.primary, "witness") },
	},
	{
		name: "triangle-replica", description: "replica and witness cannot reach each other, but both reach the primary",
		expect: expectNoFailover, minDuration: 20 * time.Second, maxGap: maxMinorGap,
		inject: func(r *trial) func() { return r.partition(r.replica, "witness") },
	},
}

type direction struct{ from, to string }

func (r *trial) partitionOneWay(directions ...direction) func() {
	for _, w := range directions {
		r.must(r.Lab.CutOneWay(w.from, w.to))
	}
	return func() {
		for _, w := range directions {
			r.must(r.Lab.HealOneWay(w.from, w.to))
		}
	}
}

var processFaults = []fault{
	{
		name: "pgha-killed", description: "SIGKILL to the primary's pgha, which restarts immediately",
		expect: expectEither, minDuration: 8 * time.Second, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			r.must(r.Kill(r.primary))
			r.must(r.Bed.Run(r.Context(), r.primary))
			return func() {}
		},
	},
	{
		name: "pgha-dead", description: "SIGKILL to the primary's pgha, which does not restart",
		expect: expectFailover, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			r.must(r.Kill(r.primary))
			return func() { r.must(r.Bed.Run(r.Context(), r.primary)) }
		},
	},
	{
		name: "pgha-stopped", description: "SIGSTOP to the primary's pgha, SIGCONT after the failover", quick: true,
		expect: expectFailover, minDuration: 10 * time.Second, maxGap: maxFailoverGap,
		inject: func(r *trial) func() { return r.suspend(r.primary, isDaemon) },
	},
	{
		name: "patroni-killed", description: "SIGKILL to the primary's Patroni",
		expect: expectNoFailover, minDuration: 8 * time.Second, maxGap: maxMinorGap,
		inject: func(r *trial) func() {
			r.signal(r.primary, isPatroni, syscall.SIGKILL)
			return func() {}
		},
	},
	{
		name: "patroni-stopped", description: "SIGSTOP to the primary's Patroni",
		expect: expectNoFailover, minDuration: 15 * time.Second, maxGap: maxMinorGap,
		inject: func(r *trial) func() { return r.suspend(r.primary, isPatroni) },
	},
	{
		name: "postmaster-killed", description: "SIGKILL to the primary's postmaster", expect: expectEither, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			r.signal(r.primary, r.postmasterMatcher(r.T, r.primary), syscall.SIGKILL)
			return func() {}
		},
	},
	{
		name: "session-killed", description: "SIGKILL to a process of the primary's PostgreSQL; crash recovery then hangs", quick: true,
		expect: expectFailover, maxGap: maxFailoverGap, inject: func(r *trial) func() { return r.holdInCrashRecovery(r.primary) },
	},
	{
		name: "postgres-killed", description: "SIGKILL to all PostgreSQL processes of the primary",
		expect: expectEither, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			r.signal(r.primary, isPostgres, syscall.SIGKILL)
			return func() {}
		},
	},
	{
		name: "postmaster-stopped", description: "SIGSTOP to the primary's postmaster: open sessions continue, new ones hang",
		expect: expectEither, minDuration: 30 * time.Second, maxGap: time.Minute,
		inject: func(r *trial) func() { return r.suspend(r.primary, r.postmasterMatcher(r.T, r.primary)) },
	},
	{
		name: "postgres-stopped", description: "SIGSTOP to all PostgreSQL processes of the primary, SIGCONT after the failover",
		expect: expectFailover, maxGap: time.Minute,
		inject: func(r *trial) func() { return r.suspend(r.primary, isPostgres) },
	},
}

// suspend sends SIGSTOP to the matching processes. The returned function resumes the survivors.
func (r *trial) suspend(host string, match func(lab.Proc) bool) func() {
	r.signal(host, match, syscall.SIGSTOP)
	return func() {
		_, err := r.Host(host).SignalAll(func(p lab.Proc) bool { return p.State == 'T' }, syscall.SIGCONT)
		r.must(err)
	}
}

// holdInCrashRecovery crashes PostgreSQL and suspends its recovery until the returned function is called.
func (r *trial) holdInCrashRecovery(host string) func() {
	// The title of a session that logs in also ends with "startup".
	isStartupProcess := hasTitle(": startup")
	isHeld := func(p lab.Proc) bool { return isStartupProcess(p) && p.State == 'T' }
	for held := false; !held; { // replay may finish before the signal arrives
		r.signal(host, hasTitle("walwriter"), syscall.SIGKILL)
		for deadline := time.Now().Add(5 * time.Second); !held && time.Now().Before(deadline); {
			signaled, err := r.Host(host).SignalAll(isStartupProcess, syscall.SIGSTOP)
			r.must(err)
			if signaled == 0 {
				continue
			}
			procs, err := r.Host(host).Processes()
			r.must(err)
			held = slices.ContainsFunc(procs, isHeld)
		}
	}
	return func() {
		_, err := r.Host(host).SignalAll(isStartupProcess, syscall.SIGCONT)
		r.must(err)
	}
}

func hasTitle(title string) func(lab.Proc) bool {
	return func(p lab.Proc) bool { return isPostgres(p) && strings.Contains(strings.Join(p.Cmdline, " "), title) }
}

func TestFaultsAreCompleteAndUnique(t *testing.T) {
	seen := map[string]bool{}
	for _, f := range slices.Concat(faults, siteFaults) {
		if seen[f.name] || f.name == "" || f.description == "" || f.maxGap == 0 ||
			f.expect == "" || (f.inject == nil) == (f.script == nil) {
			t.Errorf("fault %q is not whole, or not the only one of its name", f.name)
		}
		seen[f.name] = true
	}
}
