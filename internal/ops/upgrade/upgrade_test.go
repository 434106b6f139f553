package upgrade

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func TestPlanUpgrade(t *testing.T) {
	nodes := func(change func(n1, n2, w *upgradeNode)) []upgradeNode {
		n1 := upgradeNode{name: "n1", role: cluster.RoleData, version: "v1.0.0", reachable: true, leader: true}
		n2 := upgradeNode{name: "n2", role: cluster.RoleData, version: "v1.0.0", reachable: true}
		w := upgradeNode{name: "witness", role: cluster.RoleWitness, version: "v1.0.0", reachable: true}
		if change != nil {
			change(&n1, &n2, &w)
		}
		return []upgradeNode{n1, n2, w}
	}
	for _, c := range []struct {
		name   string
		nodes  []upgradeNode
		req    api.UpgradeRequest
		want   string // the order
		refuse string
	}{
		{name: "witness first, primary last", nodes: nodes(nil), req: api.UpgradeRequest{Version: "v1.1.0"}, want: "witness n2 n1"},
		{name: "wherever the primary is", nodes: nodes(func(n1, n2, _ *upgradeNode) { n1.leader, n2.leader = false, true }),
			req: api.UpgradeRequest{Version: "v1.1.0"}, want: "witness n1 n2"},
		{name: "everywhere already", nodes: nodes(nil), req: api.UpgradeRequest{Version: "v1.0.0"}},
		{name: "interrupted after the witness", nodes: nodes(func(_, _, w *upgradeNode) { w.version = "v1.1.0" }),
			req: api.UpgradeRequest{Version: "v1.1.0"}, want: "n2 n1"},
		{name: "interrupted during a trial", nodes: nodes(func(_, _, w *upgradeNode) { w.version, w.trial = "v1.1.0", true }),
			req: api.UpgradeRequest{Version: "v1.1.0"}, want: "witness n2 n1"},
		{name: "older", nodes: nodes(nil), req: api.UpgradeRequest{Version: "v0.9.0"}, refuse: "older than v1.0.0"},
		{name: "older on one", nodes: nodes(func(_, n2, _ *upgradeNode) { n2.version = "v1.2.0" }),
			req: api.UpgradeRequest{Version: "v1.1.0"}, refuse: "older than v1.2.0, which runs on n2"},
		{name: "older, and meant", nodes: nodes(nil), req: api.UpgradeRequest{Version: "v0.9.0", AllowOlder: true}, want: "witness n2 n1"},
		{name: "of no known order", nodes: nodes(nil), req: api.UpgradeRequest{Version: "dev"}, refuse: "--allow-older"},
		{name: "of no known order, and meant", nodes: nodes(nil),
			req: api.UpgradeRequest{Version: "dev", AllowOlder: true}, want: "witness n2 n1"},
		{name: "a node does not answer", nodes: nodes(func(_, n2, _ *upgradeNode) { n2.reachable, n2.version = false, "" }),
			req: api.UpgradeRequest{Version: "v1.1.0"}, refuse: "n2 does not answer"},
		{name: "one node", nodes: nodes(func(_, n2, _ *upgradeNode) { n2.reachable = false }),
			req: api.UpgradeRequest{Version: "v1.1.0", Node: "n1"}, want: "n1"},
		{name: "one node that does not answer", nodes: nodes(func(n1, _, _ *upgradeNode) { n1.reachable = false }),
			req: api.UpgradeRequest{Version: "v1.1.0", Node: "n1"}, refuse: "n1 does not answer"},
		{name: "an unknown node", nodes: nodes(nil), req: api.UpgradeRequest{Version: "v1.1.0", Node: "n9"}, refuse: "n1, n2, witness"},
	} {
		plan, err := planUpgrade(c.nodes, c.req)
		if c.refuse != "" {
			if err == nil || !strings.Contains(err.Error(), c.refuse) {
				t.Errorf("%s: %v, want a refusal that says %q", c.name, err, c.refuse)
			}
			continue
		}
		var names []string
		for _, m := range plan {
			names = append(names, m.name)
		}
		if got := strings.Join(names, " "); err != nil || got != c.want {
			t.Errorf("%s: %q, %v; want %q", c.name, got, err, c.want)
		}
	}
}

func TestNotReadyReason(t *testing.T) {
	status := func(change func(s *api.Status)) api.Status {
		s := api.Status{Health: api.Healthy, Leader: "n1", Promise: api.Promise{Holds: true}, Members: []api.MemberStatus{
			{Name: "n1", Role: cluster.RoleData, Reachable: true, Etcd: api.EtcdVoter, Postgres: api.Primary},
			{Name: "n2", Role: cluster.RoleData, Reachable: true, Etcd: api.EtcdVoter, Postgres: api.Replica, Sync: true},
			{Name: "witness", Role: cluster.RoleWitness, Reachable: true, Etcd: api.EtcdVoter},
		}}
		if change != nil {
			change(&s)
		}
		return s
	}
	for _, c := range []struct {
		name, want string
		s          api.Status
	}{
		{"whole", "", status(nil)},
		{"something else needs attention", "", status(func(s *api.Status) { s.Health = api.Degraded })},
		{"a data node alone", "", status(func(s *api.Status) { s.Members, s.Promise.Holds = s.Members[:1], false })},
		{"no primary", "nobody can write", status(func(s *api.Status) { s.Health, s.Verdict = api.NoLeader, "nobody can write" })},
		{"a node is away", "n2 does not answer", status(func(s *api.Status) { s.Members[1].Reachable = false })},
		{"a node starts", "waiting for etcd", status(func(s *api.Status) { s.Members[2].Waiting = "waiting for etcd" })},
		{"a node on trial", "v2 on trial", status(func(s *api.Status) { s.Members[2].Upgrade = &api.UpgradeReport{Version: "v2"} })},
		{"a trial that has failed",
			"", status(func(s *api.Status) { s.Members[2].Upgrade = &api.UpgradeReport{Version: "v2", Failed: "so"} })},
		{"its etcd is away", "the etcd of witness does not run", status(func(s *api.Status) { s.Members[2].EtcdAway = api.EtcdStopped })},
		{"out of etcd", "not an etcd member", status(func(s *api.Status) { s.Members[2].Etcd = api.EtcdNone })},
		{"no replica", "not running as a replica on n2 (starting)",
			status(func(s *api.Status) { s.Members[1].Postgres, s.Members[1].State = "", "starting" })},
		{"unknown lag", "n2 is behind", status(func(s *api.Status) { s.Members[1].LagBytes = -1 })},
		{"not in sync", "alone", status(func(s *api.Status) { s.Promise = api.Promise{Text: "commits are on n1 alone"} })},
	} {
		if got := notReadyReason(c.s); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestDecideTrial(t *testing.T) {
	baseline := health{Problems: []string{"firewall"}, Children: map[string]int{"patroni": 1, "haproxy": 2},
		Postgres: api.Primary, Postmaster: 3}
	healthy := trialObservation{before: baseline, now: baseline, etcdHasLeader: true, reconciled: true, ownsGate: true, gateOpen: true}
	for _, c := range []struct {
		name   string
		change func(o *trialObservation)
		want   trialAction
		reason string
	}{
		{"as it was", func(*trialObservation) {}, trialConfirm, ""},
		{"no leader of etcd", func(o *trialObservation) { o.etcdHasLeader = false }, trialWait, "etcd"},
		{"nothing read", func(o *trialObservation) { o.reconciled = false }, trialWait, "state"},
		{"Patroni is gone", func(o *trialObservation) { o.now.Children = map[string]int{"haproxy": 2} }, trialWait, "patroni"},
		{"Patroni restarted", func(o *trialObservation) { o.now.Children = map[string]int{"patroni": 9, "haproxy": 2} },
			trialConfirm, ""},
		{"Patroni did not run before", func(o *trialObservation) { o.before.Children, o.now.Children = nil, nil }, trialConfirm, ""},
		{"PostgreSQL is gone", func(o *trialObservation) { o.now.Postgres = "" }, trialWait, "PostgreSQL"},
		{"PostgreSQL did not run before", func(o *trialObservation) { o.before.Postgres, o.now.Postgres = "", "" }, trialConfirm, ""},
		{"the primary's gate is shut", func(o *trialObservation) { o.gateOpen = false }, trialWait, "gate"},
		{"a replica's gate is shut", func(o *trialObservation) { o.ownsGate, o.gateOpen, o.now.Postgres = false, false, api.Replica },
			trialConfirm, ""},
		{"a new problem", func(o *trialObservation) {
			o.now.Problems, o.problemTexts = []string{"firewall", "gate"}, map[string]string{"gate": "the kernel refuses it"}
		}, trialWait, "a problem with its fencing gate: the kernel refuses it"},
		{"an old problem has gone", func(o *trialObservation) { o.now.Problems = nil }, trialConfirm, ""},
		{"out of time", func(o *trialObservation) { o.etcdHasLeader, o.elapsed = false, trialTimeout+time.Second }, trialRollback, "etcd"},
		{"just in time", func(o *trialObservation) { o.elapsed = trialTimeout + time.Second }, trialConfirm, ""},
	} {
		o := healthy
		c.change(&o)
		if got, reason := decideTrial(o); got != c.want || !strings.Contains(reason, c.reason) {
			t.Errorf("%s: %d, %q; want %d, %q", c.name, got, reason, c.want, c.reason)
		}
	}
}
