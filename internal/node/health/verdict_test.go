package health

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node/advice"
	"pgha/internal/pg/patroni"
)

func healthyObservation() observation {
	return observation{self: "n1", quorum: true, hasView: true, leader: "n1", lastPrimary: "n1", maxLag: 1 << 20,
		members: []api.MemberStatus{
			{Name: "n1", Role: cluster.RoleData, Reachable: true, Postgres: api.Primary, State: "running", Etcd: api.EtcdVoter},
			{Name: "n2", Role: cluster.RoleData, Reachable: true, Postgres: api.Replica, State: "streaming",
				Sync: true, Etcd: api.EtcdVoter},
			{Name: "w", Role: cluster.RoleWitness, Reachable: true, Etcd: api.EtcdVoter},
		}}
}

func TestAssess(t *testing.T) {
	broken := api.DataDir{State: api.DataDirBroken, Lacks: "base", Blocked: true}
	for _, tc := range []struct {
		name     string
		change   func(*observation)
		health   api.Health
		survives bool
		text     string // substring of the verdict
		todo     string // substring of the to-do list; "" if it is empty
		durable  bool
	}{
		{"all is well", func(o *observation) {}, api.Healthy, true, "survivable now", "", true},
		{"the state cannot be read", func(o *observation) { o.hasView = false }, api.Unknown, false, "cannot read", "another", false},
		{"etcd is of no use here", func(o *observation) { o.hasView = false; o.reported = reportedBy("n1", "etcd: its data is damaged") },
			api.Unknown, false, "cannot read", "its data is damaged", false},
		{"no majority", func(o *observation) { o.quorum = false; o.members[1].Reachable = false; o.members[2].Reachable = false },
			api.NoLeader, false, "n2 and w do not answer: 1 of 3 votes is not a majority", "n2, w", false},
		{"etcd has just lost its leader", func(o *observation) { o.quorum, o.electing = false, true },
			api.Healthy, true, "survivable now", "", true},
		{"etcd has just lost its leader and the majority", func(o *observation) {
			o.quorum, o.electing, o.members[1].Reachable, o.members[2].Reachable = false, true, false, false
		}, api.NoLeader, false, "1 of 3 votes is not a majority", "n2, w", false},
		{"etcd elects", func(o *observation) { o.quorum = false }, api.NoLeader, false, "etcd is electing a leader", "wait", true},
		{"the only voter is lost, as a learner sees it", func(o *observation) {
			o.hasView = false
			o.members = o.members[:2]
			o.members[0].Reachable, o.members[1].Etcd = false, api.EtcdLearner
		}, api.NoLeader, false, "n1 does not answer: 0 of 1 votes", "bring back n1", false},
		{"no primary", func(o *observation) { o.leader = ""; o.members[0].Postgres = "" },
			api.NoLeader, false, "no primary", "logs patroni", false},
		{"no primary, and its host is gone", func(o *observation) { o.leader = ""; o.members[0].Reachable = false },
			api.NoLeader, false, "no primary", "bring back n1", false},
		{"no primary, and a reason", func(o *observation) {
			o.leader, o.members[0].Reachable, o.reported =
				"", false, reportedBy(o.members[1].Name, "etcd data: that of n2 is not that of w: start n1")
		}, api.NoLeader, false, "no primary", "n2: etcd data: that of n2 is not that of w: start n1", false},
		{"no primary, paused", func(o *observation) { o.leader, o.paused = "", true; o.members[0].Postgres = "" }, api.NoLeader,
			false, "no primary", "no replica is promoted: pgha resume", false},
		{"no primary, and the replica was not in sync",
			func(o *observation) { o.leader, o.members[0].Reachable, o.members[1].Sync = "", false, false },
			api.NoLeader, false, "no replica can take over: n2 is not in sync yet", "only if n1 is lost for good", false},
		{"no primary, and the replica is in maintenance", func(o *observation) {
			o.leader, o.members[0].Reachable, o.members[1].Maintenance = "", false, &cluster.Maintenance{}
			o.problems = api.Conditions{api.CodeMaintenance.New("n2 is in maintenance", "leave")}
		}, api.NoLeader, false, "no replica can take over: n2 is in maintenance", "run on n2: pgha maintenance leave n2", false},
		{"no primary, and the replica is being promoted", func(o *observation) {
			o.leader, o.promoting, o.members[0].Reachable, o.members[1].Sync = "", "n2", false, false
		}, api.NoLeader, false, "no primary", "wait: a replica is promoted automatically", false},
		{"the primary serves, but refuses pgha's logins", func(o *observation) {
			o.leader, o.promoting, o.unconfirmed, o.members[0].Postgres = "", "n1", "n1", ""
		}, api.NoLeader, false, "clients may still write to it", "run on n1: pgha doctor", false},
		{"the primary was lost in its promotion", func(o *observation) {
			o.leader, o.unreachableLeader, o.members[1].Reachable, o.members[1].Sync = "", "n2", false, false
			o.members[0].Postgres = api.Replica
		}, api.NoLeader, false, "n2 does not answer",
			"n1 has every acknowledged commit; if it is not promoted within seconds: pgha failover", false},
		{"strict mode, and the replica had left the sync key", func(o *observation) {
			o.leader, o.strictCopies, o.members[0].Reachable, o.members[1].Sync = "", []string{"n2"}, false, false
		}, api.NoLeader, false, "no primary", "n2 has every acknowledged commit; if it is not promoted", false},
		{"the replica's disk was rolled back", func(o *observation) {
			o.leader, o.members[0].Reachable, o.members[1].LacksCommits = "", false, true
		}, api.NoLeader, false, "no replica can take over: n2 lacks acknowledged commits", "pgha failover --allow-data-loss n2", false},
		{"the primary's disk was rolled back", func(o *observation) {
			o.leader, o.members[0].Postgres, o.members[0].LacksCommits, o.members[1].Reachable = "", api.Replica, true, false
		}, api.NoLeader, false, "no primary", "give up the commits that n1 lacks", false},
		{"no primary yet", func(o *observation) { o.leader, o.lastPrimary, o.members = "", "", o.members[:1] },
			api.NoLeader, false, "no primary", "wait: ", false},
		{"primary silent, paused", func(o *observation) {
			o.leader, o.unreachableLeader, o.paused = "", "n1", true
			o.members[0].Reachable, o.members[0].Postgres = false, ""
		}, api.NoLeader, false, "n1 does not answer", "no replica is promoted: pgha resume", false},
		{"primary silent", func(o *observation) {
			o.leader, o.unreachableLeader = "", "n1"
			o.members[0].Reachable, o.members[0].Postgres = false, ""
		},
			api.NoLeader, false, "n1 does not answer", "takes over automatically within seconds", false},
		{"primary silent, replica behind", func(o *observation) {
			o.leader, o.unreachableLeader = "", "n1"
			o.members[0].Reachable, o.members[0].Postgres, o.members[1].Sync = false, "", false
		}, api.NoLeader, false, "no replica can take over: n2 is not in sync yet", "bring back n1", false},
		{"replica lost", func(o *observation) { o.members[1].Reachable = false }, api.Degraded, false,
			"n2 does not answer; n1 and w must not fail now: etcd would lose", "bring back n2", false},
		{"witness lost", func(o *observation) { o.members[2].Reachable = false }, api.Degraded, false,
			"w does not answer; n1 and n2 must not fail now: etcd would lose", "bring back w", true},
		{"the witness's etcd is refused", func(o *observation) {
			o.members[2].EtcdAway, o.reported = api.EtcdStopped, reportedBy(o.members[2].Name, "etcd: no space")
		}, api.Degraded, false,
			"etcd on w does not run; n1 and n2 must not fail now: etcd would lose its quorum", "w: etcd: no space", true},
		{"the witness's etcd is refused, and the replica lost", func(o *observation) {
			o.quorum, o.members[1].Reachable = false, false
			o.members[2].EtcdAway, o.reported = api.EtcdStopped, reportedBy(o.members[2].Name, "etcd: no space")
			o.reported[0].Code = api.CodeEtcd
		}, api.NoLeader, false,
			"n2 does not answer and etcd on w does not run: 1 of 3 votes is not a majority", "pgha status\nw: etcd: no space", false},
		{"cut off from etcd's leader", func(o *observation) { o.quorum, o.partitioned, o.members[2].Reachable = false, true, false },
			api.Unknown, false, "this node's etcd is cut off from the etcd leader", "fix the link between this node and w", false},
		{"cut off from etcd's leader alone", func(o *observation) { o.quorum, o.partitioned = false, true },
			api.Unknown, false, "this node's etcd is cut off from the etcd leader",
			"fix the link between this node and etcd's leader", false},
		{"the replica is cut off from etcd's leader", func(o *observation) {
			o.members[1].EtcdAway, o.members[1].Sync, o.members[2].EtcdLeader = api.EtcdDeaf, false, true
		}, api.Degraded, false, "etcd on n2 hears no leader; n1 and w must not fail now",
			"fix the link between n2 and etcd's leader w", false},
		{"no HAProxy beside the primary's", func(o *observation) {
			o.members[1].Children = []api.ChildReport{{Name: api.PartHAProxy, State: "failed"}}
			o.reported = reportedBy(o.members[1].Name, "haproxy: failed")
		}, api.Degraded, false, "n1 must not fail now: clients cannot connect through n2", "n2: haproxy: failed", true},
		{"replica stopped", func(o *observation) { o.members[1].Postgres = ""; o.members[1].State = "stopped" },
			api.Degraded, false, "n2 is not a running replica (stopped)", "not running on n2", false},
		{"replica not in sync", func(o *observation) { o.members[1].Sync = false }, api.Degraded,
			false, "n2 is not in sync yet", "wait until n2", false},
		{"replica astray", func(o *observation) { o.members[1].Sync = false; o.members[1].Astray = "its WAL is gone" },
			api.Degraded, false, "n2 is not in sync yet", "n2 cannot follow the primary any more (its WAL is gone): pgha reinit n2", false},
		{"replica ahead", func(o *observation) {
			o.members[1].Sync, o.members[1].Ahead, o.members[1].Astray = false, true, "prev-link"
		},
			api.Degraded, false, "n2 is not in sync yet", "the primary n1 has lost commits that n2 still has: keep n2 running", false},
		{"no slot for a rewind", func(o *observation) { o.members[1].Sync = false; o.members[1].Astray = patroni.NoSlotForRewind },
			api.Degraded, false, "n2 is not in sync yet", "for a rewind): close some client connections", false},
		{"replica tagged", func(o *observation) { o.members[1].NoFailover = true }, api.Degraded, false, "nofailover", "", true},
		{"replica stopped, paused", func(o *observation) { o.paused, o.members[1].Postgres, o.members[1].State = true, "", "stopped" },
			api.Degraded, false, "not a running replica", "PostgreSQL is not running on n2 (stopped): pgha resume starts it", false},
		{"primary stopped, paused", func(o *observation) {
			o.leader, o.paused, o.members[0].Postgres, o.members[0].State = "", true, "", "stopped"
		},
			api.NoLeader, false, "no primary", "PostgreSQL is not running on n1 (stopped): pgha resume starts it", false},
		{"paused", func(o *observation) { o.paused = true }, api.Degraded, false, "paused", "resume", true},
		{"async and close", func(o *observation) { o.async = true; o.members[1].Sync = false; o.members[1].LagBytes = 100 },
			api.Healthy, true, "survivable", "", true},
		{"async and far", func(o *observation) { o.async = true; o.members[1].Sync = false; o.members[1].LagBytes = 2 << 20 },
			api.Degraded, false, "lags too far behind (2.0 MB, and 1.0 MB are allowed)", "", true},
		{"async, close, and no stream", func(o *observation) { o.async, o.members[1].NotStreaming = true, true },
			api.Degraded, false, "n1 must not fail now: n2 does not stream from n1", "wait until n2 streams", false},
		{"async, lag unknown", func(o *observation) { o.async = true; o.members[1].LagBytes = -1 },
			api.Degraded, false, "lags too far", "", true},
		{"one node", func(o *observation) { o.members = o.members[:1] }, api.Degraded,
			false, "only node that votes", "add a second data node", false},
		{"two nodes, no witness", func(o *observation) { o.members = o.members[:2]; o.members[1].Etcd = api.EtcdLearner },
			api.Degraded, false, "n1 must not fail now: it is the only node that votes",
			"add a witness (pgha token create --witness)", true},
		{"a data node is missing", func(o *observation) { o.members = []api.MemberStatus{o.members[0], o.members[2]} },
			api.Degraded, false, "lose its quorum", "add a second data node: pgha token create", false},
		{"two learners wait", func(o *observation) { o.members[1].Etcd = api.EtcdLearner; o.members[2].Etcd = api.EtcdLearner },
			api.Degraded, false, "only node that votes", "become voters", true},
		{"a restore", func(o *observation) {
			o.leader, o.restoring = "", &api.Restoring{What: "the restore to latest", Node: "n1", GoOn: "pgha restore"}
		}, api.NoLeader, false, "the restore to latest is in progress on n1",
			"wait, or watch it with pgha operation follow", false},
		{"a restore whose host is gone", func(o *observation) {
			o.leader, o.members[0].Reachable, o.restoring =
				"", false, &api.Restoring{What: "the restore to latest", Node: "n1", GoOn: "pgha restore"}
		}, api.NoLeader, false, "n1 does not answer; the restore",
			"then resume with pgha restore; if n1 is lost for good: pgha member remove n1 --allow-even, then pgha restore undo", false},
		{"a restore whose host was removed", func(o *observation) {
			o.leader, o.members, o.restoring = "", o.members[1:], &api.Restoring{Node: "n1", GoOn: "pgha restore"}
		}, api.NoLeader, false, "in progress on n1",
			"n1 is no longer a member, and the other nodes have the data from before the restore: pgha restore undo", false},
		{"two voters", func(o *observation) { o.members = o.members[:2] }, api.Degraded, false, "lose its quorum", "2 nodes vote", true},
		{"the primary has lost a part", func(o *observation) { o.members[0].DataDir = broken }, api.Degraded, false,
			"n2 must not fail now: the data directory of the primary n1 is broken", "move it back", false},
		{"the replica has lost a part", func(o *observation) { o.members[1].DataDir = broken }, api.Degraded, false,
			"n1 must not fail now: n2 has damaged data", "pgha reinit n2", false},
		{"databases nobody has looked at", func(o *observation) { o.members[1].Unseen = 7 }, api.Degraded, true, "needs attention",
			"wait: checking the extensions and locales of 7 databases on n2", true},
		{"a database that never answers", func(o *observation) { o.members[1].Silent = []string{"big"} },
			api.Healthy, true, "survivable", "", true},
		{"a member's problem", func(o *observation) { o.reported = reportedBy(o.members[1].Name, "disk nearly full") },
			api.Degraded, true, "needs attention", "n2: disk nearly full", true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := healthyObservation()
			tc.change(&o)
			v := assess(o)
			if v.health != tc.health || v.survives != tc.survives {
				t.Errorf("health %v survives %v, want %v %v (%s)", v.health, v.survives, tc.health, tc.survives, v.text)
			}
			if !strings.Contains(v.text, tc.text) {
				t.Errorf("verdict %q does not say %q", v.text, tc.text)
			}
			if cs := verdictConditions(o, v); (len(cs) == 0) != (v.health == api.Healthy) {
				t.Errorf("%s with the conditions %q", v.health, cs)
			}
			all := strings.Join(v.todo, "\n")
			if (tc.todo == "") != (all == "") || !strings.Contains(all, tc.todo) {
				t.Errorf("to do %q, want %q", all, tc.todo)
			}
			if v.durability.Holds != tc.durable {
				t.Errorf("promise holds %v, want %v: %s", v.durability.Holds, tc.durable, v.durability.Text)
			}
		})
	}
}

func TestDurabilityUnderFailures(t *testing.T) {
	lose := func(i int) func(*observation) {
		return func(o *observation) {
			o.members[i].Reachable, o.members[i].Postgres = false, ""
			if i == 0 {
				o.leader, o.unreachableLeader = "", "n1"
			}
		}
	}
	for _, tc := range []struct {
		name   string
		change []func(*observation)
		atRisk bool
		text   string
	}{
		{"all is well", nil, false, "every acknowledged commit is on n1 and n2"},
		{"the replica is away, and Patroni has not taken notice", []func(*observation){lose(1)},
			false, "on n1 and n2, which is unavailable"},
		{"the replica is away", []func(*observation){lose(1), func(o *observation) { o.members[1].Sync = false }},
			true, "commits are on n1 alone"},
		{"the primary is away", []func(*observation){lose(0)}, false, "no primary now, and every acknowledged commit is on n2"},
		{"both are away", []func(*observation){lose(0), lose(1)}, false, "every acknowledged commit is on n1 and n2"},
		{"the primary is away, and was alone", []func(*observation){lose(0), func(o *observation) { o.members[1].Sync = false }},
			true, "the last commits may be on n1 alone"},
		{"nobody has the leader key", []func(*observation){func(o *observation) {
			o.leader, o.lastPrimary, o.members[1].Sync = "", "", false
		}}, true, "on the last primary alone"},
		{"the next primary was lost before it served", []func(*observation){lose(1), func(o *observation) {
			o.leader, o.unreachableLeader, o.members[0].Postgres, o.members[1].Sync = "", "n2", api.Replica, false
		}}, false, "no primary now, and every acknowledged commit is on n1"},
		{"async", []func(*observation){func(o *observation) { o.async = true; o.members[1].LagBytes = 1024 }},
			false, "no replica has received (now 1.0 KB)"},
		{"async, the replica is away", []func(*observation){func(o *observation) { o.async = true }, lose(1)}, true, "no replica streams"},
		{"async, no stream", []func(*observation){func(o *observation) { o.async, o.members[1].NotStreaming = true, true }},
			true, "no replica streams"},
		{"async, the primary is away", []func(*observation){func(o *observation) { o.async = true }, lose(0)}, true,
			"only on the last primary's disk"},
		{"the primary serves, but refuses pgha's logins", []func(*observation){func(o *observation) {
			o.leader, o.promoting, o.unconfirmed, o.members[0].Postgres = "", "n1", "n1", ""
		}}, false, "not known, because pgha cannot confirm the state of n1"},
		{"unknown", []func(*observation){func(o *observation) { o.hasView = false }}, false, "not known"},
	} {
		o := healthyObservation()
		for _, f := range tc.change {
			f(&o)
		}
		p := assess(o).durability
		if p.AtRisk != tc.atRisk || !strings.Contains(p.Text, tc.text) || strings.HasPrefix(p.DataText(), "AT RISK: ") != tc.atRisk {
			t.Errorf("%s: at risk %t, %q; want %t, %q", tc.name, p.AtRisk, p.DataText(), tc.atRisk, tc.text)
		}
	}
}

func TestRemoveCommand(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*observation)
		even   bool
	}{
		{"of three voters", func(*observation) {}, true},
		{"of two", func(o *observation) { o.members = o.members[1:] }, false},
		{"a learner", func(o *observation) { o.members[1].Etcd = api.EtcdLearner }, false},
		{"one takes its place", func(o *observation) {
			o.members = append(o.members, api.MemberStatus{Name: "n3", Reachable: true, Etcd: api.EtcdLearner})
		}, false},
	} {
		o := healthyObservation()
		tc.change(&o)
		if got := advice.RemoveCommand(o.members, "n2"); strings.HasSuffix(got, " n2 --allow-even") != tc.even {
			t.Errorf("%s: %s", tc.name, got)
		}
	}
}

func TestTwoNodesSurviveLossOfLearner(t *testing.T) {
	o := healthyObservation()
	o.members = o.members[:2]
	o.members[1].Etcd = api.EtcdLearner
	if v := assess(o); strings.Contains(v.text, "n2 must not fail") {
		t.Errorf("the loss of the learner's node is survivable, but: %s", v.text)
	}
}

func TestBrokenLastPrimaryMayHaveLastCommits(t *testing.T) {
	o := healthyObservation()
	o.leader, o.lastPrimary, o.members[1].Sync = "", "n1", false
	o.members[0].Postgres, o.members[0].DataDir = "", api.DataDir{State: api.DataDirBroken, Lacks: "base", Blocked: true}
	if got := assess(o).durability; !got.AtRisk || !strings.Contains(got.Text, "may be only in the WAL and the backups of n1") {
		t.Errorf("got %+v", got)
	}
}
