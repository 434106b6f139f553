package switchover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

// healthyMembers returns a primary n1, a synchronous replica n2 and a witness.
func healthyMembers() []Member {
	return []Member{
		{MemberStatus: api.MemberStatus{Name: "n1", Role: cluster.RoleData, Reachable: true, Postgres: api.Primary, Timeline: 3}},
		{MemberStatus: api.MemberStatus{Name: "n2", Role: cluster.RoleData, Reachable: true,
			Postgres: api.Replica, Timeline: 3, Sync: true}, Streaming: true},
		{MemberStatus: api.MemberStatus{Name: "w", Role: cluster.RoleWitness, Reachable: true}},
	}
}

func TestDecideSwitchover(t *testing.T) {
	addReplica := func(o *Observation) *Member {
		m := o.Members[1]
		m.Name = "n3"
		o.Members = append(o.Members, m)
		return &o.Members[len(o.Members)-1]
	}
	for _, c := range []struct {
		name   string
		change func(*Observation)
		target string
		want   string
		reason string
	}{
		{"to the best", func(*Observation) {}, "", "n2", ""},
		{"to a named one", func(*Observation) {}, "n2", "n2", ""},
		{"an unknown node", func(*Observation) {}, "n9", "", `no node "n9": the cluster has n1, n2, w`},
		{"a witness", func(*Observation) {}, "w", "", "witness"},
		{"the primary", func(*Observation) {}, "n1", "", "n1 is the primary already"},
		{"no primary", func(o *Observation) { o.Leader = "" }, "", "", "pgha failover"},
		{"paused", func(o *Observation) { o.Paused = true }, "", "", "pgha resume"},
		{"a request to Patroni", func(o *Observation) { o.PendingRequest = "a switchover to n2" },
			"", "", "already has a request for a switchover to n2"},
		{"no answer", func(o *Observation) { o.Members[1].Reachable = false }, "n2", "", "does not answer"},
		{"maintenance", func(o *Observation) { o.Members[1].Maintenance = &cluster.Maintenance{} }, "n2", "", "pgha maintenance leave n2"},
		{"not running", func(o *Observation) { o.Members[1].Postgres, o.Members[1].State = "", "starting" },
			"n2", "", "not a running replica (starting)"},
		{"tagged", func(o *Observation) { o.Members[1].NoFailover = true }, "n2", "", "nofailover"},
		{"not streaming", func(o *Observation) { o.Members[1].Streaming = false }, "n2", "", "does not stream from n1"},
		{"not replaying", func(o *Observation) {
			o.Members[1].Replays = api.PostgresReport{Unreplayed: 2 * api.MuchUnreplayed}.Replays("n2")
		}, "n2", "", "has yet to replay 2.0 GB"},
		{"another timeline", func(o *Observation) { o.Members[1].Timeline = 2 }, "n2", "", "timeline 2, and n1 on 3"},
		{"not in sync", func(o *Observation) { o.Members[1].Sync = false }, "n2", "", "not in sync"},
		{"asynchronous", func(o *Observation) { o.Members[1].Sync, o.Async = false, true }, "", "n2", ""},
		{"asynchronous, within bounds", func(o *Observation) { o.Async, o.MaxLag, o.Members[1].LagBytes = true, 10, 10 }, "", "n2", ""},
		{"asynchronous, lagging", func(o *Observation) { o.Async, o.MaxLag, o.Members[1].LagBytes = true, 10, 11 }, "n2", "",
			"lags too far behind (11 B, and 10 B are allowed)"},
		{"asynchronous, lag unknown", func(o *Observation) { o.Async, o.Members[1].LagBytes = true, -1 },
			"n2", "", "lags too far behind (unknown"},
		{"nobody fit", func(o *Observation) { o.Members[1].Sync = false }, "", "",
			"no replica can take over from n1: n2: it is not in sync"},
		{"no replica at all", func(o *Observation) { o.Members = o.Members[:1] }, "", "", "there is no replica"},
		{"the one in sync", func(o *Observation) {
			m := addReplica(o)
			o.Async, o.MaxLag = true, 100
			o.Members[1].Sync = false
			m.LagBytes = 5
		}, "", "n3", ""},
		{"the one that lags least", func(o *Observation) { addReplica(o); o.Members[1].LagBytes = 5 }, "", "n3", ""},
		{"the first of equals", func(o *Observation) { addReplica(o) }, "", "n2", ""},
		{"the fit one", func(o *Observation) { addReplica(o); o.Members[1].Streaming = false }, "", "n3", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := Observation{Leader: "n1", Members: healthyMembers()}
			c.change(&o)
			got, err := Decide(o, c.target)
			checkRefusal(t, err, c.reason)
			if got != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

// checkRefusal checks that err is a refusal containing reason, or nil if reason is "".
func checkRefusal(t *testing.T, err error, reason string) {
	t.Helper()
	var refusal *cluster.Error
	switch {
	case reason == "" && err == nil:
	case reason == "" || !errors.As(err, &refusal) || !strings.Contains(err.Error(), reason):
		t.Errorf("error %v, want a refusal with %q", err, reason)
	}
}

func TestDecideSchedule(t *testing.T) {
	now := time.Date(2026, 11, 23, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name   string
		change func(*scheduleObservation)
		reason string
	}{
		{"to the best", func(o *scheduleObservation) { o.target = "" }, ""},
		{"to a replica", func(*scheduleObservation) {}, ""},
		{"one that is not fit now", func(o *scheduleObservation) { o.members[1].Reachable = false }, ""},
		{"no primary now", func(o *scheduleObservation) { o.leader = "" }, ""},
		{"another is planned", func(o *scheduleObservation) {
			o.planned = &node.ScheduledSwitchover{PlannedSwitchover: api.PlannedSwitchover{By: "root@n1"}}
		}, "--cancel first"},
		{"now", func(o *scheduleObservation) { o.at = now }, "not in the future"},
		{"the past", func(o *scheduleObservation) { o.at = now.Add(-time.Hour) }, "not in the future"},
		{"unknown", func(o *scheduleObservation) { o.target = "n9" }, "no node"},
		{"a witness", func(o *scheduleObservation) { o.target = "w" }, "witness"},
		{"maintenance", func(o *scheduleObservation) { o.members[1].Maintenance = &cluster.Maintenance{} }, "in maintenance"},
		{"the primary", func(o *scheduleObservation) { o.target = "n1" }, "already"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := scheduleObservation{now: now, at: now.Add(time.Hour), target: "n2", leader: "n1", members: healthyMembers()}
			c.change(&o)
			checkRefusal(t, decideSchedule(o), c.reason)
		})
	}
}

func TestDecideDue(t *testing.T) {
	at := time.Date(2026, 11, 23, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name    string
		target  string
		from    string
		primary string
		now     time.Time
		want    scheduleAction
	}{
		{"due", "", "n1", "n1", at, scheduleRun},
		{"due, of a version that did not note the primary", "", "", "n1", at, scheduleRun},
		{"due, to another", "n2", "n1", "n1", at, scheduleRun},
		{"early", "", "n1", "n1", at.Add(-time.Second), scheduleWait},
		{"another is the primary", "", "n1", "n2", at, scheduleWait},
		{"nobody is", "", "n1", "", at, scheduleWait},
		{"late", "", "n1", "n1", at.Add(maxScheduleDelay), scheduleRun},
		{"too late", "", "n1", "n1", at.Add(maxScheduleDelay + time.Second), scheduleDrop},
		{"done already", "n1", "n2", "n1", at, scheduleDrop},
		{"done already, and early", "n1", "n2", "n1", at.Add(-time.Second), scheduleWait},
		{"a failover came first", "", "n2", "n1", at, scheduleDrop},
		{"a failover came first, and a third is named", "n3", "n2", "n1", at, scheduleRun},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got, reason := decideDue(api.PlannedSwitchover{At: at, Target: c.target, From: c.from},
				"n1", c.primary, c.now); got != c.want || reason == "" {
				t.Errorf("%q, %q; want %q", got, reason, c.want)
			}
		})
	}
}

func TestDecideFailover(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*failoverObservation)
		req    api.FailoverRequest
		want   string
		reason string
	}{
		{"in sync", func(*failoverObservation) {}, api.FailoverRequest{}, "n2", ""},
		{"a primary serves", func(o *failoverObservation) { o.serving = "n1" },
			api.FailoverRequest{AllowDataLoss: true}, "", "pgha switchover"},
		{"paused", func(o *failoverObservation) { o.paused = true }, api.FailoverRequest{AllowDataLoss: true}, "", "pgha resume"},
		{"unknown", func(*failoverObservation) {}, api.FailoverRequest{Target: "n9"}, "", "no node"},
		{"a witness", func(*failoverObservation) {}, api.FailoverRequest{Target: "w"}, "", "witness"},
		{"one that is down", func(*failoverObservation) {}, api.FailoverRequest{Target: "n1", AllowDataLoss: true}, "",
			"n1 cannot be promoted: it does not answer"},
		{"nobody is up", func(o *failoverObservation) { o.members[1].Reachable = false }, api.FailoverRequest{AllowDataLoss: true}, "",
			"no node can be promoted: n2: it does not answer"},
		{"in maintenance", func(o *failoverObservation) { o.members[1].Maintenance = &cluster.Maintenance{} },
			api.FailoverRequest{AllowDataLoss: true}, "", "in maintenance"},
		{"tagged", func(o *failoverObservation) { o.members[1].NoFailover = true },
			api.FailoverRequest{AllowDataLoss: true}, "", "nofailover"},
		{"not in sync", func(o *failoverObservation) { o.commits.Standbys = nil }, api.FailoverRequest{}, "",
			"may lose what n1 acknowledged alone: a known lag of 100 B"},
		{"not in sync, allowed", func(o *failoverObservation) { o.commits.Standbys = nil },
			api.FailoverRequest{AllowDataLoss: true}, "n2", ""},
		{"in another's sync key", func(o *failoverObservation) {
			o.commits = gate.NewCommits(gate.Record{Owner: "n1"}, gate.Sync{Leader: "n3", Standbys: []string{"n2"}}, false)
		}, api.FailoverRequest{}, "", "--allow-data-loss"},
		{"strict mode", func(o *failoverObservation) { o.commits = gate.Commits{Last: "n1", AnyOf: []string{"n2"}} },
			api.FailoverRequest{}, "n2", ""},
		{"strict mode, and a third node is silent", func(o *failoverObservation) {
			o.commits = gate.Commits{Last: "n1", AnyOf: []string{"n2", "n3"}}
		}, api.FailoverRequest{}, "", "only n2 or n3 confirmed"},
		{"another node has the commits", func(o *failoverObservation) {
			o.commits.Standbys = []string{"n3"}
			o.members = append(o.members, api.MemberStatus{Name: "n3", Role: cluster.RoleData, Reachable: true, Postgres: api.Replica})
		}, api.FailoverRequest{Target: "n2"}, "", "n3 has every acknowledged commit"},
		{"a remote node has them", func(o *failoverObservation) {
			o.members[1].LacksCommits = true
			o.members = append(o.members,
				api.MemberStatus{Name: "r1", Role: cluster.RoleData, Reachable: true, Postgres: api.Replica, Remote: true, Site: "west"})
		}, api.FailoverRequest{}, "", "r1 has commits that n2 lacks"},
		{"asynchronous", func(o *failoverObservation) { o.commits = gate.Commits{Last: "n1", Async: true} },
			api.FailoverRequest{}, "", "had not sent: a known lag of 100 B"},
		{"it was the last primary itself", func(o *failoverObservation) { o.commits.Last, o.commits.Standbys = "n2", nil },
			api.FailoverRequest{}, "n2", ""},
		{"in sync, on an older disk", func(o *failoverObservation) { o.members[1].LacksCommits = true },
			api.FailoverRequest{}, "", "its WAL ends before"},
		{"the last primary, on an older disk", func(o *failoverObservation) {
			o.commits.Last, o.commits.Standbys, o.members[1].LacksCommits = "n2", nil, true
		}, api.FailoverRequest{}, "", "bring a node with these commits back"},
		{"the one with most", func(o *failoverObservation) {
			o.commits.Standbys, o.members[0].Reachable, o.members[0].Postgres, o.members[0].LSN = nil, true, api.Replica, 950
		}, api.FailoverRequest{AllowDataLoss: true}, "n1", ""},
		{"one with the data from before a major upgrade", func(o *failoverObservation) {
			o.systemID, o.members[1].SystemID, o.members[1].Timeline = "7", "8", 9
		}, api.FailoverRequest{AllowDataLoss: true}, "", "system identifier (8) differs"},
		{"the one that loses nothing, though behind", func(o *failoverObservation) {
			o.commits.Last = "n3"
			o.members[0].Reachable, o.members[0].Postgres, o.members[0].LSN = true, api.Replica, 950
		}, api.FailoverRequest{}, "n2", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := failoverObservation{commits: gate.Commits{Last: "n1", Standbys: []string{"n2"}},
				optime: 1000, members: []api.MemberStatus{
					{Name: "n1", Role: cluster.RoleData},
					{Name: "n2", Role: cluster.RoleData, Reachable: true, Postgres: api.Replica, LSN: 900},
					{Name: "w", Role: cluster.RoleWitness, Reachable: true},
				}}
			c.change(&o)
			plan, err := decideFailover(o, c.req)
			got := plan.Promotes
			checkRefusal(t, err, c.reason)
			if c.reason == "" && got.Name != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

type stepRecorder struct{ message, abortNote string }

func (s *stepRecorder) Report(format string, args ...any) { s.message = fmt.Sprintf(format, args...) }
func (s *stepRecorder) Detail(string, ...any)             {}
func (s *stepRecorder) IfAborted(format string, args ...any) {
	s.abortNote = fmt.Sprintf(format, args...)
}

// Patroni may refuse only because the target was briefly busy.
func TestRefusedRequestIsRetried(t *testing.T) {
	h := tracker{steps: &stepRecorder{}, result: api.HandOverResult{From: "n1"}, responses: make(chan error, 1), sendRequest: func() {}}
	open := node.Leadership{Record: gate.Record{Owner: "n1", Epoch: 1, State: gate.Open}}
	for i := range 3 {
		h.responses <- &patroni.StatusError{Code: 412, Message: "no good candidates have been found"}
		if _, err := h.advance(open, "n2"); (err != nil) != (i == 2) {
			t.Errorf("refusal %d: %v", i+1, err)
		}
	}
	if h.hasStarted() {
		t.Error("the refused switchover counts as started, so a site move would not appoint its target again")
	}
}

// TestTrackerAdvance covers the outcomes of a switchover from n1 to n2.
func TestTrackerAdvance(t *testing.T) {
	at := func(owner string, epoch uint64, state gate.State) node.Leadership {
		return node.Leadership{Record: gate.Record{Owner: owner, Epoch: epoch, State: state}}
	}
	requested := at("n1", 1, gate.Open)
	requested.View.Request = patroni.FailoverRequest{Leader: "n1", Member: "n2"}
	stopping := at("n1", 1, gate.Open)
	stopping.View = patroni.ClusterView{Leader: "n1", Members: []patroni.MemberKey{{Name: "n1", State: "stopping"}}}
	refusal := &patroni.StatusError{Code: 412, Message: "no good candidates have been found"}
	for _, c := range []struct {
		name     string
		response error // from Patroni, before the first sample
		samples  []node.Leadership
		done     bool
		err      string
		left     string
	}{
		{"nothing yet", nil, []node.Leadership{requested}, false, "", ""},
		{"through", nil, []node.Leadership{requested, at("n1", 1, gate.Closed), at("n2", 2, gate.Promoting), at("n2", 2, gate.Open)},
			true, "", "in the background"},
		{"through at once", nil, []node.Leadership{at("n2", 2, gate.Open)}, true, "", "in the background"},
		{"Patroni refuses", refusal, []node.Leadership{at("n1", 1, gate.Open)}, false,
			"Patroni refused to switch over from n1 to n2: no good candidates have been found; the primary stays: repeat the command once pgha status shows n2 in sync",
			""},
		{"Patroni cannot be asked", errors.New("refused"), []node.Leadership{at("n1", 1, gate.Open)}, false, "cannot ask Patroni", ""},
		{"a bad answer, and it goes on", refusal, []node.Leadership{requested}, false, "", ""},
		{"a bad answer, when it has stopped", refusal, []node.Leadership{at("n1", 1, gate.Closed)}, false, "", "n1 has stopped for n2"},
		{"cancelled during the shutdown", refusal, []node.Leadership{stopping}, false, "n1 did not shut down cleanly", "pgha status"},
		{"half way, and back", nil, []node.Leadership{requested, at("n1", 1, gate.Closed), at("n1", 1, gate.Promoting)},
			false, "n2 did not take over", "n1 is the primary again"},
		{"another is faster", nil, []node.Leadership{requested, at("n1", 1, gate.Closed), at("n3", 2, gate.Promoting)},
			false, "n3 has taken over instead of n2", "n3 is the primary"},
		{"it goes back afterwards", nil, []node.Leadership{at("n2", 2, gate.Promoting), at("n1", 3, gate.Promoting)},
			false, "n2 did not take over", "n1 is the primary again"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var s stepRecorder
			h := tracker{steps: &s, result: api.HandOverResult{From: "n1"}, responses: make(chan error, 1), lastSeenOpen: time.Now()}
			if c.response != nil {
				h.responses <- c.response
			}
			var done bool
			var err error
			for i, l := range c.samples {
				if done, err = h.advance(l, "n2"); (done || err != nil) && i < len(c.samples)-1 {
					t.Fatalf("it has ended after look %d: %t, %v", i, done, err)
				}
			}
			if done != c.done || (err == nil) != (c.err == "") || (err != nil && !strings.Contains(err.Error(), c.err)) {
				t.Errorf("%t, %v; want %t, %q", done, err, c.done, c.err)
			}
			if !strings.Contains(s.abortNote, c.left) || (c.left == "") != (s.abortNote == "") {
				t.Errorf("it leaves %q, want %q", s.abortNote, c.left)
			}
		})
	}
}

// A request to Patroni can be canceled until it completes.
func TestPendingPatroniRequest(t *testing.T) {
	later, due := time.Now().Add(time.Hour), time.Now().Add(-time.Minute)
	for _, tc := range []struct {
		name string
		view patroni.ClusterView
		want string // the target
	}{
		{"nothing", patroni.ClusterView{}, ""},
		{"for later", patroni.ClusterView{Scheduled: patroni.FailoverRequest{Leader: "n1", Member: "n2", At: later}}, "n2"},
		{"for later, from another", patroni.ClusterView{Scheduled: patroni.FailoverRequest{Leader: "n2", Member: "n1", At: later}}, "n1"},
		{"under way", patroni.ClusterView{Request: patroni.FailoverRequest{Leader: "n1", Member: "n2"}}, "n2"},
		{"due", patroni.ClusterView{Request: patroni.FailoverRequest{Leader: "n1", Member: "n2", At: due}}, "n2"},
		{"over", patroni.ClusterView{Request: patroni.FailoverRequest{Leader: "n2", Member: "n1"}}, ""},
	} {
		p := pendingPatroniRequest(node.Leadership{View: tc.view, Record: gate.Record{Owner: "n1"}})
		if (p == nil) != (tc.want == "") || p != nil && (p.Target != tc.want || p.At.IsZero()) {
			t.Errorf("%s: %v", tc.name, p)
		}
	}
}

// Even a long drain leaves time to call Patroni.
func TestTimeBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if got := timeBudget(ctx, time.Minute); got != 15*time.Second {
			t.Errorf("a minute within half of one: %s", got)
		}
		if got := timeBudget(ctx, 5*time.Second); got != 5*time.Second {
			t.Errorf("what is short anyway: %s", got)
		}
		if got := timeBudget(t.Context(), time.Minute); got != time.Minute {
			t.Errorf("without a limit: %s", got)
		}
	})
}

func TestHasBusyMember(t *testing.T) {
	for name, c := range map[string]struct {
		m    Member
		want bool
	}{
		"it answers":          {Member{MemberStatus: api.MemberStatus{Reachable: true}, Streaming: true}, false},
		"silent, and streams": {Member{Streaming: true}, true},
		"it is down":          {Member{}, false},
		"the primary, whose Patroni has answered": {Member{MemberStatus: api.MemberStatus{Name: "n1"}}, true},
		"it answers, and lags":                    {Member{MemberStatus: api.MemberStatus{Reachable: true}}, false},
	} {
		if got := (Observation{Leader: "n1", Members: []Member{c.m}}).hasBusyMember(); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
