package gatekeeper

import (
	"strings"
	"testing"
	"time"

	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

const ms = time.Millisecond

func TestDecideStandbyLost(t *testing.T) {
	lost := func(change func(*standbyObservation)) standbyObservation {
		o := standbyObservation{holdsLeaseAsPrimary: true, waiting: time.Second, connected: true,
			silent: time.Second, failedPings: maxFailedPings, sinceWake: time.Hour}
		change(&o)
		return o
	}
	for _, tc := range []struct {
		name string
		o    standbyObservation
		want standbyAction
	}{
		{"silent, and its node too", lost(func(*standbyObservation) {}), standbyDrop},
		{"not the primary", lost(func(o *standbyObservation) { o.holdsLeaseAsPrimary = false }), standbyNone},
		{"nobody waits", lost(func(o *standbyObservation) { o.waiting = 0 }), standbyNone},
		{"a sign of life", lost(func(o *standbyObservation) { o.silent = 99 * ms }), standbyNone},
		{"replica's node answers", lost(func(o *standbyObservation) { o.nodeAlive, o.failedPings = true, 0 }), standbyNone},
		{"its node has answered, some time ago", lost(func(o *standbyObservation) { o.failedPings = 0 }), standbyPing},
		{"one question lost", lost(func(o *standbyObservation) { o.failedPings = 1 }), standbyPing},
		{"just disconnected", lost(func(o *standbyObservation) { o.connected, o.waiting = false, 50*ms }), standbyNone},
		{"gone", lost(func(o *standbyObservation) { o.connected = false }), standbyWake},
		{"gone, and its node answers", lost(func(o *standbyObservation) { o.connected, o.nodeAlive = false, true }), standbyWake},
		{"gone, and Patroni woken", lost(func(o *standbyObservation) { o.connected, o.sinceWake = false, 100*ms }), standbyNone},
		{"gone, and Patroni woken in vain",
			lost(func(o *standbyObservation) { o.connected, o.sinceWake = false, wakeInterval }), standbyWake},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got, reason := decideStandbyLost(tc.o); got != tc.want || reason == "" {
				t.Errorf("%q, %q, want %q", got, reason, tc.want)
			}
		})
	}
}

func TestDecideSyncWake(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*syncWakeObservation)
		want   bool
	}{
		{"a replica follows again", func(*syncWakeObservation) {}, true},
		{"not the primary", func(o *syncWakeObservation) { o.holdsLeaseAsPrimary = false }, false},
		{"asynchronous", func(o *syncWakeObservation) { o.synchronous = false }, false},
		{"one confirms", func(o *syncWakeObservation) { o.hasSyncStandby = true }, false},
		{"none follows", func(o *syncWakeObservation) { o.candidate = "" }, false},
		{"Patroni makes it one", func(o *syncWakeObservation) { o.sinceWake = 2 * time.Second }, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := syncWakeObservation{holdsLeaseAsPrimary: true, synchronous: true, candidate: "n2", sinceWake: syncWakeInterval}
			tc.change(&o)
			if got, reason := decideSyncWake(o); got != tc.want || got != (reason != "") {
				t.Errorf("%t, %q, want %t", got, reason, tc.want)
			}
		})
	}
}

func TestDecideSyncRecheck(t *testing.T) {
	ok := syncObservation{holdsLeaseAsPrimary: true, synchronous: true, listed: []string{"n2"}, standbyNames: "n2",
		waiting: time.Minute, sinceListed: time.Hour}
	for _, tc := range []struct {
		name   string
		change func(*syncObservation)
		want   bool
	}{
		{"commits wait for who is named", func(*syncObservation) {}, false},
		{"they wait for nobody", func(c *syncObservation) { c.standbyNames, c.waiting = "", 0 }, true},
		{"they wait for one of two", func(c *syncObservation) { c.listed = []string{"n2", "n3"} }, true},
		{"nobody is named, and they wait", func(c *syncObservation) { c.listed = nil }, true},
		{"a busy primary has just dropped its standby", func(c *syncObservation) { c.listed, c.sinceListed = nil, time.Second }, false},
		{"Patroni may be about to name it", func(c *syncObservation) { c.listed, c.waiting = nil, 3*time.Second }, false},
		{"nobody is named, and none waits", func(c *syncObservation) { c.listed, c.waiting = nil, 0 }, false},
		{"not the primary", func(c *syncObservation) { c.standbyNames, c.holdsLeaseAsPrimary = "", false }, false},
		{"asynchronous", func(c *syncObservation) { c.standbyNames, c.synchronous = "", false }, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := ok
			tc.change(&c)
			if got, reason := decideSyncRecheck(c); got != tc.want || got != (reason != "") {
				t.Errorf("%t, %q, want %t", got, reason, tc.want)
			}
		})
	}
}

func TestStandbyTracker(t *testing.T) {
	var w standbyTracker
	reply := time.Unix(1_800_000_000, 0)
	at := time.Hour
	step := func(waiting int, silent, connected bool) standbyAction {
		t.Helper()
		at += 100 * ms
		p := postgres.Probe{At: at, Kind: postgres.Primary, SyncWaiting: waiting}
		if !silent {
			reply = reply.Add(time.Second)
		}
		if connected {
			p.Replicas = []postgres.Replica{{Name: "other", ReplyTime: time.Unix(int64(at), 0)}, {Name: "n2", ReplyTime: reply}}
		}
		act, _ := decideStandbyLost(w.observe(p, true, []string{"n2"})["n2"])
		return act
	}
	want := func(got, want standbyAction, desc string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %q, want %q", desc, got, want)
		}
	}
	for range 5 {
		want(step(3, false, true), standbyNone, "busy")
	}
	for range 30 {
		want(step(0, true, true), standbyNone, "idle, with nothing to say")
	}
	want(step(1, true, true), standbyNone, "the first commit that waits")
	want(step(1, true, true), standbyPing, "it goes on to wait")
	w.byName["n2"].failedPings++
	want(step(1, true, true), standbyPing, "one question lost")
	w.byName["n2"].failedPings++
	want(step(1, false, true), standbyNone, "a sign of life at last")
	want(step(1, true, true), standbyPing, "silent again: the questions count anew")
	w.byName["n2"].failedPings, w.byName["n2"].aliveUntil = 0, at+250*ms
	want(step(1, true, true), standbyNone, "its node has answered")
	want(step(1, true, true), standbyNone, "its node has answered")
	want(step(1, true, true), standbyPing, "the answer gets old")
	w.byName["n2"].failedPings = maxFailedPings
	want(step(1, true, true), standbyDrop, "all questions lost")
	want(step(1, true, false), standbyWake, "it is gone")
	w.byName["n2"].wokenAt = at
	want(step(1, true, false), standbyNone, "Patroni knows")
	want(step(0, true, false), standbyNone, "commits go on")
	if len(w.observe(postgres.Probe{At: at + ms, Kind: postgres.Primary, SyncWaiting: 1}, true, nil)) != 0 || len(w.byName) != 0 {
		t.Error("one that is not a synchronous standby any more is still watched")
	}
}

func TestDecideLeaseRenewal(t *testing.T) {
	failedStart := &supervisor.ExitStatus{Known: true, Code: 1, Ran: time.Second}
	for _, tc := range []struct {
		name   string
		change func(*patroniObservation)
		renew  bool
	}{
		{"starved and late", func(*patroniObservation) {}, true},
		{"punctual", func(o *patroniObservation) { o.leaseAge = time.Second }, false},
		{"hung", func(o *patroniObservation) { o.starved = false }, false},
		{"not running", func(o *patroniObservation) { o.running = false }, false},
		{"after a failed start", func(o *patroniObservation) { o.lastExit = failedStart }, false},
		{"long after a failed start", func(o *patroniObservation) { o.lastExit, o.uptime = failedStart, time.Hour }, true},
		{"after one crash", func(o *patroniObservation) { o.lastExit = &supervisor.ExitStatus{Code: 1, Ran: time.Hour} }, true},
		{"after a signal", func(o *patroniObservation) { o.lastExit = &supervisor.ExitStatus{Code: -1, Ran: time.Second} }, true},
	} {
		o := patroniObservation{running: true, starved: true, uptime: time.Second, leaseAge: 20 * time.Second, loopWait: 5 * time.Second}
		tc.change(&o)
		if got := decideLeaseRenewal(o); got != tc.renew {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.renew)
		}
	}
}

func TestDecidePatroni(t *testing.T) {
	stalled := func(change func(*patroniObservation)) patroniObservation {
		o := patroniObservation{running: true, uptime: time.Minute, leaseAge: 16 * time.Second,
			loopWait: 5 * time.Second, quorumFor: time.Minute}
		change(&o)
		return o
	}
	for _, tc := range []struct {
		name    string
		o       patroniObservation
		restart bool
	}{
		{"misses its rounds", stalled(func(*patroniObservation) {}), true},
		{"a long loop in a remote site", stalled(func(o *patroniObservation) { o.remote = true }), false},
		{"not running", stalled(func(o *patroniObservation) { o.running, o.stoppedFor = false, time.Hour }), false},
		{"a late round", stalled(func(o *patroniObservation) { o.leaseAge = 15 * time.Second }), false},
		{"no session known", stalled(func(o *patroniObservation) { o.leaseAge = 0 }), false},
		{"no loop_wait known", stalled(func(o *patroniObservation) { o.loopWait = 0 }), false},
		{"just started", stalled(func(o *patroniObservation) { o.uptime = time.Second }), false},
		{"etcd was away", stalled(func(o *patroniObservation) { o.quorumFor = time.Second }), false},
		{"waiting for PostgreSQL", stalled(func(o *patroniObservation) { o.hung = true }), false},
		{"waiting for CPU time", stalled(func(o *patroniObservation) { o.starved = true }), false},
		{"starved, and then stopped", patroniObservation{running: true, stoppedFor: patroniStoppedTimeout, starved: true}, true},
		{"stopped for a moment", patroniObservation{running: true, stoppedFor: 400 * ms}, false},
		{"stopped", patroniObservation{running: true, stoppedFor: patroniStoppedTimeout}, true},
		{"stopped, with etcd away and PostgreSQL hung",
			patroniObservation{running: true, stoppedFor: patroniStoppedTimeout, hung: true}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got, reason := decidePatroni(tc.o); got != tc.restart || reason == "" {
				t.Errorf("%v, %q, want %v", got, reason, tc.restart)
			}
		})
	}
}

func TestDecideServer(t *testing.T) {
	gone := func(change func(*serverObservation)) serverObservation {
		o := serverObservation{kind: postgres.Gone, self: "n1", owner: "n1", leader: "n1", downFor: crashRestartDelay, sinceWake: time.Hour}
		change(&o)
		return o
	}
	for _, tc := range []struct {
		name string
		o    serverObservation
		want bool
	}{
		{"crashed, and nobody has taken over", gone(func(*serverObservation) {}), true},
		{"started again, and not promoted", gone(func(o *serverObservation) { o.kind = postgres.Recovery }), true},
		{"started again", gone(func(o *serverObservation) { o.kind = postgres.Primary }), false},
		{"just crashed", gone(func(o *serverObservation) { o.downFor = 900 * ms }), false},
		{"crashed, and another has taken over", gone(func(o *serverObservation) { o.owner = "n2" }), false},
		{"crashed, and another has the leader key", gone(func(o *serverObservation) { o.leader = "n2" }), false},
		{"Patroni was woken", gone(func(o *serverObservation) { o.sinceWake = 0 }), false},
		{"stopped on purpose", gone(func(o *serverObservation) { o.stopping = true }), false},
		{"hangs", gone(func(o *serverObservation) { o.kind = postgres.Hung }), false},
		{"a replica follows",
			serverObservation{kind: postgres.Recovery, self: "n1", owner: "n2", leader: "n2", streaming: true, sinceWake: time.Hour}, true},
		{"a replica follows, as all know", serverObservation{kind: postgres.Recovery, self: "n1", owner: "n2",
			leader: "n2", streaming: true, reportedRunning: true, sinceWake: time.Hour}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got, reason := decideServer(tc.o); got != tc.want || got && reason == "" {
				t.Errorf("%v, %q, want %v", got, reason, tc.want)
			}
		})
	}
}

func TestDecideWithoutQuorum(t *testing.T) {
	lost := func(change func(*quorumObservation)) quorumObservation {
		o := quorumObservation{servesWriters: true, agreed: true, lostFor: 10 * time.Second, retryTimeout: 20 * time.Second}
		change(&o)
		return o
	}
	for _, tc := range []struct {
		name string
		o    quorumObservation
		want bool
	}{
		{"lost for half of what Patroni tries", lost(func(*quorumObservation) {}), true},
		{"lost for less", lost(func(o *quorumObservation) { o.lostFor-- }), false},
		{"a majority", lost(func(o *quorumObservation) { o.quorum, o.lostFor = true, 0 }), false},
		{"a replica, or a gate that is shut", lost(func(o *quorumObservation) { o.servesWriters = false }), false},
		{"not everybody agrees", lost(func(o *quorumObservation) { o.agreed = false }), false},
		{"paused", lost(func(o *quorumObservation) { o.paused = true }), false},
		{"an unknown time", lost(func(o *quorumObservation) { o.retryTimeout = 0 }), false},
		{"held", quorumObservation{held: true}, true},
		{"held, and agreed no more",
			quorumObservation{held: true, servesWriters: true, lostFor: time.Hour, retryTimeout: 20 * time.Second}, true},
		{"held, and a majority", quorumObservation{held: true, quorum: true}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got, reason := decideWithoutQuorum(tc.o); got != tc.want || reason == "" {
				t.Errorf("%v, %q, want %v", got, reason, tc.want)
			}
		})
	}
}

func TestDecideDisk(t *testing.T) {
	const gb = 1 << 30
	halfEmpty := diskReplica{name: "n2", free: 50 * gb, total: 100 * gb}
	full := func(change func(*diskObservation)) diskObservation {
		o := diskObservation{holdsLeaseAsPrimary: true, free: gb - 1, total: 100 * gb,
			sinceSwitchover: minSwitchoverInterval, replicas: []diskReplica{halfEmpty}}
		change(&o)
		return o
	}
	for _, tc := range []struct {
		name   string
		o      diskObservation
		want   string
		low    bool
		reason string
	}{
		{"low, and a replica has room", full(func(*diskObservation) {}), "n2", true, "50.0 GB on n2"},
		{"temporary files", full(func(o *diskObservation) { o.lastingFree = 9 * gb }), "", true, "being cancelled"},
		{"they have stayed", full(func(o *diskObservation) { o.lastingFree, o.lowFor = 9*gb, cancelGrace }), "n2", true, ""},
		{"a replica's disk", full(func(o *diskObservation) { o.holdsLeaseAsPrimary = false }), "", false, ""},
		{"enough free space", full(func(o *diskObservation) { o.free = gb }), "", false, "enough free space"},
		{"unknown", full(func(o *diskObservation) { o.free, o.total = 0, 0 }), "", false, ""},
		{"paused", full(func(o *diskObservation) { o.paused = true }), "", true, "paused"},
		{"a switchover is in progress", full(func(o *diskObservation) { o.switchoverPending = true }), "", true, "in progress"},
		{"handed over a while ago", full(func(o *diskObservation) { o.sinceSwitchover = minSwitchoverInterval - 1 }),
			"", true, "a switchover was tried"},
		{"no replica", full(func(o *diskObservation) { o.replicas = nil }), "", true, "no replica"},
		{"a replica that cannot take over", full(func(o *diskObservation) { o.replicas[0].ineligible = "it is not in sync" }),
			"", true, "n2 cannot take over: it is not in sync"},
		{"the replica is nearly full too", full(func(o *diskObservation) { o.replicas[0].free = 2*gb - 1 }), "", true,
			"too little free space"},
		{"a small disk, and twice as much on the replica", full(func(o *diskObservation) {
			o.free, o.total, o.replicas[0].free, o.replicas[0].total = 60<<20, gb, 128<<20, gb
		}), "n2", true, ""},
		{"the roomiest", full(func(o *diskObservation) {
			o.replicas = append(o.replicas, diskReplica{name: "n3", free: 60 * gb, total: 100 * gb})
		}), "n3", true, "n3"},
		{"one of two is unfit", full(func(o *diskObservation) {
			o.replicas = append(o.replicas, diskReplica{name: "n3", ineligible: "it is not in sync", free: 60 * gb, total: 100 * gb})
		}), "n2", true, "n2"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tc.o.replicas = append([]diskReplica(nil), tc.o.replicas...)
			if got, low, reason := decideDisk(tc.o); got != tc.want || low != tc.low || !strings.Contains(reason, tc.reason) {
				t.Errorf("%q, %v, %q, want %q, %v, %q", got, low, reason, tc.want, tc.low, tc.reason)
			}
		})
	}
}

func TestDecideDiskHold(t *testing.T) {
	const total = 1 << 30
	for _, tc := range []struct {
		name string
		o    diskHoldObservation
		want bool
	}{
		{"ended for want of room",
			diskHoldObservation{kind: postgres.Gone, downFor: diskHoldDelay, free: minFreeToRun - 1, total: total}, true},
		{"has ended for want of room twice",
			diskHoldObservation{kind: postgres.Gone, exits: maxDiskExits, free: minFreeToRun - 1, total: total}, true},
		{"has ended once", diskHoldObservation{kind: postgres.Gone, exits: maxDiskExits - 1, free: 0, total: total}, false},
		{"has ended twice, and there is room now",
			diskHoldObservation{kind: postgres.Gone, exits: maxDiskExits, free: minFreeToRun, total: total}, false},
		{"has ended twice, and is a replica for a moment",
			diskHoldObservation{kind: postgres.Recovery, exits: maxDiskExits, free: 0, total: total}, false},
		{"runs", diskHoldObservation{kind: postgres.Primary, free: 0, total: total}, false},
		{"starts", diskHoldObservation{kind: postgres.Starting, downFor: time.Hour, free: 0, total: total}, false},
		{"just ended", diskHoldObservation{kind: postgres.Gone, downFor: diskHoldDelay - 1, free: 0, total: total}, false},
		{"ended with room", diskHoldObservation{kind: postgres.Gone, downFor: time.Hour, free: minFreeToRun, total: total}, false},
		{"a disk that cannot be seen", diskHoldObservation{kind: postgres.Gone, downFor: time.Hour}, false},
		{"held, and a little room",
			diskHoldObservation{held: true, kind: postgres.Gone, downFor: time.Hour, free: minFreeToResume - 1, total: total}, true},
		{"held, and room",
			diskHoldObservation{held: true, kind: postgres.Gone, downFor: time.Hour, free: minFreeToResume, total: total}, false},
		{"held, and the disk cannot be seen", diskHoldObservation{held: true, kind: postgres.Unknown, downFor: time.Hour}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got, reason := decideDiskHold(tc.o); got != tc.want || got && reason == "" {
				t.Errorf("%v, %q, want %v", got, reason, tc.want)
			}
		})
	}
}

// Only an observed exit with too little free space counts.
func TestDiskExitCounter(t *testing.T) {
	var e diskExitCounter
	now := time.Hour
	observe := func(kind postgres.Kind, free uint64, total uint64, want int, desc string) {
		t.Helper()
		now += time.Second
		if got := e.observe(postgres.Probe{Kind: kind, DiskFree: free, DiskTotal: total}, now); got != want {
			t.Errorf("%s: %d, want %d", desc, got, want)
		}
	}
	observe(postgres.Gone, 0, 1<<30, 0, "gone when it was first looked at")
	observe(postgres.Recovery, 0, 1<<30, 0, "runs")
	observe(postgres.Gone, minFreeToRun-1, 1<<30, 1, "has ended")
	observe(postgres.Gone, minFreeToRun-1, 1<<30, 1, "is still gone")
	observe(postgres.Starting, 0, 1<<30, 1, "is started")
	observe(postgres.Gone, minFreeToRun, 1<<30, 1, "has ended with room")
	observe(postgres.Recovery, 0, 1<<30, 1, "runs")
	observe(postgres.Gone, 0, 0, 1, "has ended, and the disk cannot be seen")
	observe(postgres.Unknown, 0, 1<<30, 1, "is not known")
	observe(postgres.Gone, 0, 1<<30, 2, "has ended again")
	now += diskExitWindow - 6*time.Second
	observe(postgres.Gone, 0, 1<<30, 1, "the first is long ago")
}

// Patroni's lease is not queried while it cannot be late.
func TestTimeUntilLate(t *testing.T) {
	for _, tc := range []struct{ leaseAge, loop, want time.Duration }{
		{0, 0, 0}, // unknown: query again
		{0, 5 * time.Second, 0},
		{time.Second, 5 * time.Second, 9 * time.Second},
		{11 * time.Second, 5 * time.Second, -time.Second},
	} {
		if got := (patroniObservation{leaseAge: tc.leaseAge, loopWait: tc.loop}).timeUntilLate(); got != tc.want {
			t.Errorf("%s old, rounds of %s: %s, want %s", tc.leaseAge, tc.loop, got, tc.want)
		}
	}
}
