package gate

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

const ms = time.Millisecond

// takeoverDelay is how long a candidate waits with the "fast" profile.
var takeoverDelay = 2300*ms + Margin(2300*ms)

// eligibleCandidate returns an observation in which node b may take over from a.
func eligibleCandidate() observation {
	t := TimersFor("fast")
	return observation{
		self: "b", now: Instant{Mono: time.Hour}, timers: t,
		view: View{
			Record: &Record{Owner: "a", Epoch: 3, Seq: 9, PromiseMS: 2300, State: Open}, RecordRev: 40, Leader: "a", Lease: 7,
			Sync: Sync{Leader: "a", Standbys: []string{"b"}, Rev: 30}, Synchronous: true, MaxLag: 100, Optime: 1000, Timeline: 5,
		},
		recordAge: takeoverDelay, quorumFor: time.Second,
		local: LocalState{Process: Recovery, Timeline: 5, Received: 1000, StreamedAt: time.Hour - 3*time.Second, PatroniUp: true},
	}
}

func setHeartbeatLease(o *observation, ms int64) {
	o.view.Record.HeartbeatMS, o.view.Record.HeartbeatPeers = ms, "b,w"
}

func asyncCandidate() observation {
	o := eligibleCandidate()
	o.view.Synchronous, o.view.Sync = false, Sync{}
	return o
}

func TestDecideTakeover(t *testing.T) {
	for _, c := range []struct {
		name   string
		base   func() observation
		mutate func(*observation)
		ok     bool
		reason string
	}{
		{"a synchronous replica", eligibleCandidate, func(*observation) {}, true, "synchronous replica with every"},
		{"nobody has the leader key", eligibleCandidate, func(o *observation) { o.view.Leader = "" }, true, ""},
		{"the gate is said to be shut", eligibleCandidate, func(o *observation) { o.view.Record.State, o.recordAge = Closed, 0 }, true, ""},
		{"promoting counts as open", eligibleCandidate, func(o *observation) { o.view.Record.State, o.recordAge = Promoting, 0 },
			false, "may still be valid for 2.6"},
		{"no record", eligibleCandidate, func(o *observation) { o.view.Record = nil }, false, "no node holds the write lease"},
		{"the owner itself", eligibleCandidate, func(o *observation) { o.self = "a" }, false, "this node holds the write lease"},
		{"its etcd member holds other data", eligibleCandidate,
			func(o *observation) { o.distrustReason = "etcd differs" }, false, "etcd differs"},
		{"nothing was compared yet", eligibleCandidate, func(o *observation) { o.deferReason = "not compared" }, false, "not compared"},
		{"an operator's pause", eligibleCandidate, func(o *observation) { o.view.Paused = true }, false, "paused"},
		{"tagged", eligibleCandidate, func(o *observation) { o.view.NoFailover = true }, false, "nofailover"},
		{"being stopped", eligibleCandidate, func(o *observation) { o.local.Stopping = true }, false, "being stopped"},
		{"a switchover to another", eligibleCandidate, func(o *observation) { o.view.SwitchoverTarget = "c" }, false, "switchover to c"},
		{"a switchover to this one", eligibleCandidate, func(o *observation) { o.view.SwitchoverTarget = "b" }, true, ""},
		{"a third holds the leader key", eligibleCandidate, func(o *observation) { o.view.Leader = "c" }, false, "names c"},
		{"this one holds the leader key", eligibleCandidate, func(o *observation) { o.view.Leader = "b" }, false, "names b"},
		{"within the promise", eligibleCandidate, func(o *observation) { o.recordAge = 2499 * ms }, false, "may still be valid"},
		{"within the margin", eligibleCandidate, func(o *observation) { o.recordAge = takeoverDelay - ms },
			false, "may still be valid for 1ms"},
		{"a longer promise", eligibleCandidate, func(o *observation) { o.view.Record.PromiseMS = 30_000 },
			false, "may still be valid for 30."},
		{"closed by all whom it names", eligibleCandidate,
			func(o *observation) { setHeartbeatLease(o, 600); o.revoked, o.recordAge = true, 0 }, true, ""},
		{"not closed", eligibleCandidate, func(o *observation) { setHeartbeatLease(o, 600); o.recordAge = takeoverDelay - ms },
			false, "may still be valid for 1ms"},
		{"not closed, and the promise is over", eligibleCandidate, func(o *observation) { setHeartbeatLease(o, 600) }, true, ""},
		{"closed, and it names no node", eligibleCandidate, func(o *observation) { o.revoked, o.recordAge = true, 0 },
			false, "may still be valid for 2.6"},
		{"closed, and it is one that nobody writes", eligibleCandidate,
			func(o *observation) { setHeartbeatLease(o, 1001); o.revoked, o.recordAge = true, 0 }, false, "may still be valid for 2.6"},
		{"closed, and it is promoting", eligibleCandidate, func(o *observation) {
			setHeartbeatLease(o, 600)
			o.view.Record.State, o.revoked, o.recordAge = Promoting, true, 0
		}, false, "may still be valid for 2.6"},
		{"an oath, and the record is closed", eligibleCandidate,
			func(o *observation) { setHeartbeatLease(o, 600); o.revoked, o.oath = true, ms }, false, "agreed with a not to take over"},
		{"an oath", eligibleCandidate, func(o *observation) { o.oath = ms }, false, "agreed with a not to take over"},
		{"a majority for too short a time", eligibleCandidate, func(o *observation) { o.quorumFor = 999 * ms }, false, "quorum for only"},
		{"a promotion has failed on this node", eligibleCandidate, func(o *observation) { o.cooldown = time.Second }, false,
			"has failed on this node"},
		{"PostgreSQL is a primary", eligibleCandidate, func(o *observation) { o.local.Process = Primary }, false, "not a running replica"},
		{"PostgreSQL is not running", eligibleCandidate, func(o *observation) { o.local.Process = Gone }, false, "not a running replica"},
		{"old news", eligibleCandidate, func(o *observation) { o.localAge = 1001 * ms }, false, "not responded"},
		{"no Patroni", eligibleCandidate, func(o *observation) { o.local.PatroniUp = false }, false, "local Patroni does not answer"},
		{"no session", eligibleCandidate, func(o *observation) { o.view.Lease = 0 }, false, "no session"},
		{"another timeline", eligibleCandidate, func(o *observation) { o.local.Timeline = 4 }, false, "timeline 4"},
		{"the data of another system, on the same timeline", eligibleCandidate,
			func(o *observation) { o.view.SystemID, o.local.SystemID = "7", "8" }, false, "system identifier 8"},
		{"the cluster's own system", eligibleCandidate, func(o *observation) { o.view.SystemID, o.local.SystemID = "7", "7" }, true, ""},
		{"an unknown timeline", eligibleCandidate,
			func(o *observation) { o.view.Timeline, o.local.Timeline = 0, 0 }, false, "local PostgreSQL is not known"},
		{"none of a PostgreSQL that was open lately", eligibleCandidate,
			func(o *observation) { o.view.Timeline = 0 }, false, "timeline of a is not known"},
		{"none of a PostgreSQL that has stopped", eligibleCandidate,
			func(o *observation) { o.view.Timeline, o.view.Record.State = 0, Closed }, true, ""},
		{"none, and none here", eligibleCandidate,
			func(o *observation) { o.view.Timeline, o.local.Timeline, o.view.Record.State = 0, 0, Closed }, false, "not known"},
		{"another after a stop", eligibleCandidate,
			func(o *observation) { o.local.Timeline, o.view.Record.State = 4, Closed }, false, "timeline 4"},
		{"none after a stop, and not in sync", eligibleCandidate,
			func(o *observation) { o.view.Timeline, o.view.Record.State, o.view.Sync.Standbys = 0, Closed, nil }, false, "may lack"},
		{"none after the loss of the owner, and not in sync", eligibleCandidate,
			func(o *observation) { o.view.Timeline, o.view.Sync.Standbys = 0, nil }, false, "may lack"},
		{"none after a stop, asynchronous", asyncCandidate,
			func(o *observation) { o.view.Timeline, o.view.Record.State = 0, Closed }, false, "timeline of a is not known"},
		{"the sync key is another's", eligibleCandidate, func(o *observation) { o.view.Sync.Leader = "c" }, false, "does not belong to a"},
		{"not a synchronous replica", eligibleCandidate, func(o *observation) { o.view.Sync.Standbys = []string{"c"} }, false, "may lack"},
		{"no synchronous replica", eligibleCandidate, func(o *observation) { o.view.Sync.Standbys = nil }, false, "may lack"},
		{"a quorum of standbys", eligibleCandidate,
			func(o *observation) { o.view.Sync.Standbys, o.view.Sync.Quorum = []string{"b", "c"}, 1 }, false, "no single"},
		{"a quorum of all standbys", eligibleCandidate, func(o *observation) { o.view.Sync.Quorum = 1 }, false, "no single"},
		{"asynchronous", asyncCandidate, func(*observation) {}, true, "asynchronous replica within the lag limit"},
		{"lag within the lag limit", asyncCandidate, func(o *observation) { o.local.Received = 900 }, true, ""},
		{"too much lag", asyncCandidate, func(o *observation) { o.local.Received = 899 }, false, "lacks 101 bytes"},
		{"ahead of what was reported", asyncCandidate, func(o *observation) { o.local.Received = 5000 }, true, ""},
		{"never streamed", asyncCandidate, func(o *observation) { o.local.StreamedAt = 0 }, false, "stopped streaming"},
		{"stopped streaming long before", asyncCandidate, func(o *observation) { o.local.StreamedAt = time.Hour - takeoverDelay - 3501*ms },
			false, "stopped streaming 3.501s before"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := c.base()
			c.mutate(&o)
			ok, reason := decideTakeover(o, 0)
			if ok != c.ok || !strings.Contains(reason, c.reason) {
				t.Errorf("got %t, %q; want %t, %q", ok, reason, c.ok, c.reason)
			}
		})
	}
}

func TestDecideClaimAndCreate(t *testing.T) {
	holder := func() observation {
		o := eligibleCandidate()
		o.view.Leader = "b"
		return o
	}
	noRecord := func() observation {
		o := holder()
		o.view.Record, o.view.RecordRev = nil, 0
		return o
	}
	claim := func(o observation) (bool, string) { return decideClaim(o, 0) }
	for _, c := range []struct {
		name   string
		decide func(observation) (bool, string)
		base   func() observation
		mutate func(*observation)
		ok     bool
		reason string
	}{
		{"claim", claim, holder, func(*observation) {}, true, "holds the leader key"},
		{"claim: the gate is said to be shut", claim, holder,
			func(o *observation) { o.view.Record.State, o.recordAge = Closed, 0 }, true, ""},
		{"claim: without a majority for long", claim, holder, func(o *observation) { o.quorumFor = 0 }, true, ""},
		{"claim: a primary that was the last to be open", claim, holder, func(o *observation) {
			o.local.Process, o.view.Record.LastOpened = Primary, "b"
		}, true, ""},
		{"claim: a primary before any gate was open", claim, holder, func(o *observation) { o.local.Process = Primary }, true, ""},
		{"claim: a primary that others may have followed", claim, holder, func(o *observation) {
			o.local.Process, o.view.Record.LastOpened = Primary, "a"
		}, false, "promotion was not approved"},
		{"claim: another holds the key", claim, eligibleCandidate, func(*observation) {}, false, "does not hold"},
		{"claim: no record", claim, noRecord, func(*observation) {}, false, "no node holds the write lease"},
		{"claim: the owner itself", claim, holder, func(o *observation) { o.view.Record.Owner = "b" }, false,
			"this node holds the write lease"},
		{"claim: its etcd member holds other data", claim, holder,
			func(o *observation) { o.distrustReason = "etcd differs" }, false, "etcd differs"},
		{"claim: nothing was compared yet", claim, holder, func(o *observation) { o.deferReason = "not compared" }, false, "not compared"},
		{"claim: an oath", claim, holder, func(o *observation) { o.oath = ms }, false, "agreed not to take over"},
		{"claim: PostgreSQL is not running", claim, holder, func(o *observation) { o.local.Process = Gone }, false, "gone"},
		{"claim: within the margin", claim, holder, func(o *observation) { o.recordAge = takeoverDelay - ms }, false, "may still be valid"},
		{"create", decideCreate, noRecord, func(*observation) {}, true, ""},
		{"create: a primary", decideCreate, noRecord, func(o *observation) { o.local.Process = Primary }, true, ""},
		{"create: there is a record", decideCreate, holder, func(*observation) {}, false, "a lease record exists"},
		{"create: another holds the key", decideCreate, noRecord, func(o *observation) { o.view.Leader = "a" }, false, "does not hold"},
		{"create: its etcd member holds other data", decideCreate, noRecord,
			func(o *observation) { o.distrustReason = "etcd differs" }, false, "etcd differs"},
		{"create: nothing was compared yet", decideCreate, noRecord,
			func(o *observation) { o.deferReason = "not compared" }, false, "not compared"},
		{"create: an oath", decideCreate, noRecord, func(o *observation) { o.oath = ms }, false, "agreed not to take over"},
		{"create: PostgreSQL hangs", decideCreate, noRecord, func(o *observation) { o.local.Process = Hung }, false, "hung"},
		{"create: just deleted", decideCreate, noRecord,
			func(o *observation) { o.recordAge = takeoverDelay - ms }, false, "not been missing"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := c.base()
			c.mutate(&o)
			ok, reason := c.decide(o)
			if ok != c.ok || !strings.Contains(reason, c.reason) {
				t.Errorf("got %t, %q; want %t, %q", ok, reason, c.ok, c.reason)
			}
		})
	}
}

func TestDecideOwner(t *testing.T) {
	recovering := func(o *observation) {
		o.local.Process, o.recoveringFor, o.view.HasSuccessor, o.view.Synchronous = Starting, 3*time.Second, true, true
	}
	for _, c := range []struct {
		name   string
		mutate func(*observation)
		kind   Kind
		reason string
	}{
		{"nothing is due", func(*observation) {}, None, ""},
		{"a beat is due", func(o *observation) { o.sinceRenewal = 500 * ms }, Renew, "due"},
		{"a beat is wanted", func(o *observation) { o.renewNow = true }, Renew, "due"},
		{"paused without the leader key", func(o *observation) { o.view.Paused, o.view.Leader, o.renewNow = true, "", true }, Renew, "due"},
		{"paused, and another has the leader key", func(o *observation) { o.view.Paused, o.view.Leader = true, "b" }, Release, "names b"},
		{"another has the leader key", func(o *observation) { o.view.Leader = "b" }, Release, "names b"},
		{"nobody has the leader key", func(o *observation) { o.view.Leader = "" }, Release, "names no node"},
		{"the kernel is not shut yet", func(o *observation) { o.view.Leader, o.kernelClosed = "b", false },
			None, "closing the fencing gate first"},
		{"it is said already", func(o *observation) { o.view.Leader, o.view.Record.State = "b", Closed }, None, "names b"},
		{"its etcd member holds other data", func(o *observation) { o.distrustReason = "etcd differs" }, Release, "etcd differs"},
		{"nothing was compared since the start: an owner stays one", func(o *observation) { o.deferReason = "not compared" }, None, ""},
		{"the same, and nobody else is fit", func(o *observation) { o.distrustReason, o.view.HasSuccessor = "etcd differs", false },
			Release, "etcd differs"},
		{"PostgreSQL is not running", func(o *observation) { o.local.Process = Gone }, Release, "PostgreSQL is not running"},
		{"PostgreSQL is restarted on purpose",
			func(o *observation) { o.local.Process, o.local.Restarting, o.renewNow = Gone, true, true }, Renew, "due"},
		{"PostgreSQL hangs", func(o *observation) { o.local.Process, o.hungFor, o.view.HasSuccessor = Hung, 15*time.Second, true },
			Release, "hung for 15s"},
		{"PostgreSQL hangs for a short time",
			func(o *observation) { o.local.Process, o.hungFor, o.view.HasSuccessor = Hung, 14999*ms, true }, None, ""},
		{"PostgreSQL hangs and nobody else is fit", func(o *observation) { o.local.Process, o.hungFor = Hung, time.Hour }, None, ""},
		{"PostgreSQL recovers from a crash", recovering, Release, "recovering from a crash for 3s"},
		{"it does for a short time", func(o *observation) { recovering(o); o.recoveringFor = 2999 * ms }, None, ""},
		{"it is started anew on purpose", func(o *observation) { recovering(o); o.local.Restarting = true }, None, ""},
		{"it recovers, and nobody else is fit", func(o *observation) { recovering(o); o.view.HasSuccessor = false }, None, ""},
		{"it recovers, and others lack commits", func(o *observation) { recovering(o); o.view.Synchronous = false }, None, ""},
		{"it is stopped for a switchover", func(o *observation) { recovering(o); o.view.SwitchoverTarget = "b" }, None, ""},
		{"it recovers, and nobody else may", func(o *observation) { recovering(o); o.view.Paused = true }, None, ""},
		{"never promoted", func(o *observation) {
			o.local.Process, o.promotingFor, o.view.HasSuccessor = Recovery, 9*time.Second, true
		}, Release, "not been promoted within 9s"},
		{"not yet promoted", func(o *observation) { o.local.Process, o.promotingFor, o.view.HasSuccessor = Recovery, 8999*ms, true },
			None, ""},
		{"never promoted, and nobody else is fit",
			func(o *observation) { o.local.Process, o.promotingFor = Recovery, time.Hour }, None, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := eligibleCandidate()
			o.self, o.local.Process, o.kernelClosed = "a", Primary, true
			c.mutate(&o)
			kind, reason := decideOwner(o)
			if kind != c.kind || !strings.Contains(reason, c.reason) {
				t.Errorf("got %q, %q; want %q, %q", kind, reason, c.kind, c.reason)
			}
		})
	}
}

func TestDecideRemedy(t *testing.T) {
	owner := func(o *observation) { o.self, o.view.Leader = "a", "a" }
	// The owner's Patroni has given the leader key back after a promotion that failed.
	starved := func(o *observation) { owner(o); o.local.PatroniStarved = true }
	backsOff := func(o *observation) { o.self, o.view.Leader, o.promotingFor = "a", "", 9*time.Second }
	for _, c := range []struct {
		name          string
		mutate        func(*observation)
		attempts      int
		otherOwnerFor time.Duration
		want          remedy
	}{
		{"a replica", func(*observation) {}, 0, time.Hour, remedyNone},
		{"a promotion that takes its time", func(o *observation) { owner(o); o.promotingFor = 2999 * ms }, 0, 0, remedyNone},
		{"a promotion that does not happen", func(o *observation) { owner(o); o.promotingFor = 3 * time.Second },
			0, 0, remedyRestartPatroni},
		{"Patroni is starved", func(o *observation) { starved(o); o.promotingFor = 59 * time.Second }, 0, 0, remedyNone},
		{"starved for too long", func(o *observation) { starved(o); o.promotingFor = time.Minute }, 0, 0, remedyRestartPatroni},
		{"starved, and another node is fit", func(o *observation) { starved(o); o.promotingFor, o.view.HasSuccessor = 9*time.Second, true },
			0, 0, remedyAbandonPromotion},
		{"Patroni is started again once", func(o *observation) { owner(o); o.promotingFor = 3 * time.Second }, 1, 0, remedyNone},
		{"it has not helped", func(o *observation) { owner(o); o.promotingFor, o.view.HasSuccessor = 9*time.Second, true },
			1, 0, remedyAbandonPromotion},
		{"it has not helped, and nobody else is fit", func(o *observation) { owner(o); o.promotingFor = time.Hour }, 1, 0, remedyNone},
		{"Patroni stands back for nobody", backsOff, 0, 0, remedyRestartPatroni},
		{"Patroni stands back for nobody, and has been started again", backsOff, 1, 0, remedyNone},
		{"Patroni stands back for another", func(o *observation) { backsOff(o); o.view.HasSuccessor = true }, 0, 0, remedyNone},
		{"Patroni has time to take the leader key", func(o *observation) { backsOff(o); o.promotingFor = 8999 * ms }, 0, 0, remedyNone},
		{"nobody has the leader key in a pause", func(o *observation) { backsOff(o); o.view.Paused = true }, 0, 0, remedyNone},
		{"the leader key is another's", func(o *observation) { owner(o); o.view.Leader, o.promotingFor = "b", time.Hour },
			0, 0, remedyNone},
		{"a primary beside another owner", func(o *observation) { o.local.Process = Primary }, 0, 3 * time.Second, remedyStopPostgres},
		{"a primary that has time to demote", func(o *observation) { o.local.Process = Primary }, 0, 2999 * ms, remedyNone},
		{"a primary that has been stopped once", func(o *observation) { o.local.Process = Primary }, 1, time.Hour, remedyNone},
		{"a primary that hangs", func(o *observation) { o.local.Process, o.local.WasPrimary = Hung, true },
			0, 3 * time.Second, remedyStopPostgres},
		{"a replica that hangs", func(o *observation) { o.local.Process = Hung }, 0, time.Hour, remedyNone},
		{"a primary that hangs, as the owner", func(o *observation) { owner(o); o.local.Process, o.local.WasPrimary = Hung, true },
			0, time.Hour, remedyNone},
		{"a primary, and nobody has the leader key", func(o *observation) { o.local.Process, o.view.Leader = Primary, "" },
			0, time.Hour, remedyStopPostgres},
		{"a primary that was given the leader key again", func(o *observation) { o.local.Process, o.view.Leader = Primary, o.self },
			0, time.Hour, remedyStopPostgres},
		{"a primary, and Patroni is paused", func(o *observation) { o.local.Process, o.view.Paused = Primary, true },
			0, time.Hour, remedyNone},
		{"a permission that was not used", func(o *observation) { o.admitted = true }, 0, 3 * time.Second, remedyStopPostgres},
		{"no record", func(o *observation) { o.view.Record, o.local.Process, o.admitted = nil, Primary, true }, 0, time.Hour, remedyNone},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := eligibleCandidate()
			c.mutate(&o)
			if got, reason := decideRemedy(o, c.attempts, c.otherOwnerFor); got != c.want {
				t.Errorf("got %q, %q; want %q", got, reason, c.want)
			}
		})
	}
}

func TestLeaseExpiryIncludesMargin(t *testing.T) {
	o := eligibleCandidate()
	o.recordAge = 2300 * ms
	if ok, _ := isLeaseExpired(o, guardMargin); !ok {
		t.Error("a promise is not over after its time without the margin")
	}
	if ok, left := isLeaseExpired(o, 0); ok || left != Margin(2300*ms) {
		t.Errorf("with the margin: %t, %s left; want %s", ok, left, Margin(2300*ms))
	}
}

func TestParseRecord(t *testing.T) {
	want := Record{Owner: "n1", Epoch: 7, Seq: 1234, PromiseMS: 2300, State: Promoting, HeartbeatMS: 600, HeartbeatPeers: "n2,w"}
	got, err := ParseRecord([]byte(want.Encode()))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("round trip (-want +got):\n%s", diff)
	}
	if got.Promise() != 2300*ms {
		t.Errorf("promise %s", got.Promise())
	}
	for name, bad := range map[string]string{
		"empty": "", "not JSON": "open", "no owner": `{"epoch":1,"promise_ms":1,"state":"open"}`,
		"no promise": `{"owner":"a","state":"open"}`, "negative promise": `{"owner":"a","promise_ms":-1,"state":"open"}`,
		"unknown state": `{"owner":"a","promise_ms":1,"state":"ajar"}`, "wrong type": `{"owner":1,"promise_ms":1,"state":"open"}`,
	} {
		if r, err := ParseRecord([]byte(bad)); err == nil {
			t.Errorf("%s: read as %+v", name, r)
		} else if !strings.HasPrefix(err.Error(), "parse gate record: ") {
			t.Errorf("%s: error %q", name, err)
		}
	}
}

func TestTimersValidate(t *testing.T) {
	for _, profile := range []string{"fast", "instant", "steady", "wide", "unknown"} {
		if err := TimersFor(profile).Validate(); err != nil {
			t.Errorf("%s: %v", profile, err)
		}
	}
	for name, invalidate := range map[string]func(*Timers){
		"must be above 0":                  func(t *Timers) { t.PollInterval = 0 },
		"does not fit between":             func(t *Timers) { t.TxnTimeout = t.RenewInterval + 1 },
		"too short for three":              func(t *Timers) { t.Promise = 3*t.RenewInterval + t.TxnTimeout - 1 },
		"five intervals":                   func(t *Timers) { t.HeartbeatTTL = 499 * ms },
		"too short for a renewal interval": func(t *Timers) { t.SettleDelay = t.RenewInterval + t.TxnTimeout - 1 },
	} {
		timers := TimersFor("fast")
		invalidate(&timers)
		if err := timers.Validate(); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
