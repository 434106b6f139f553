package health

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

func TestMissingAddressAdvice(t *testing.T) {
	configured := netip.MustParseAddr("10.0.0.1")
	host := func(list ...string) (out []net.Addr) {
		for _, s := range list {
			ip, n, err := net.ParseCIDR(s)
			if err != nil {
				t.Fatal(err)
			}
			out = append(out, &net.IPNet{IP: ip, Mask: n.Mask})
		}
		return out
	}
	if got := strings.Join(lostAddress("n1", configured, host("127.0.0.1/8", "10.0.0.1/24"), true).Lines(), ""); got != "" {
		t.Errorf("a host with its address: %q", got)
	}
	if got := lostAddress("n1", configured, host("127.0.0.1/8", "fe80::1/64"), true); got[0].Command != "systemctl reboot" {
		t.Errorf("a host without an address: %+v", got)
	}
	for peersReachable, remedy := range map[bool]string{true: "or pgha reset and join again",
		false: "if all hosts have new ones: pgha help all-hosts-have-new-addresses"} {
		got := strings.Join(lostAddress("n1", configured, host("127.0.0.1/8", "10.0.0.77/24", "fe80::1/64"), peersReachable).Lines(), "")
		for _, want := range []string{"address 10.0.0.1 ", "(it has 10.0.0.77)", remedy} {
			if !strings.Contains(got, want) {
				t.Errorf("a host with another address: %q, want %q in it", got, want)
			}
		}
	}
}

func TestLeaderOf(t *testing.T) {
	primary, replica :=
		api.Report{Postgres: api.PostgresReport{Role: api.Primary}}, api.Report{Postgres: api.PostgresReport{Role: api.Replica}}
	for _, tc := range []struct {
		name    string
		key     string
		reports map[string]api.Report
		want    string
	}{
		{"nobody has the key", "", map[string]api.Report{"n1": primary}, ""},
		{"the holder is primary", "n1", map[string]api.Report{"n1": primary, "n2": replica}, "n1"},
		{"the holder is being promoted", "n1", map[string]api.Report{"n1": replica}, ""},
		{"the holder's PostgreSQL does not run", "n1", map[string]api.Report{"n1": {}}, ""},
		{"the holder does not answer", "n1", map[string]api.Report{"n2": replica}, "n1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := leaderOf(patroni.ClusterView{Leader: tc.key}, tc.reports); got != tc.want {
				t.Errorf("leaderOf = %q, want %q", got, tc.want)
			}
		})
	}
}

func TestReplicationLag(t *testing.T) {
	at := func(lsn uint64) api.Report { return api.Report{Postgres: api.PostgresReport{LSN: lsn}} }
	for _, tc := range []struct {
		name    string
		member  string
		lsn     uint64
		leader  string
		optime  uint64
		reports map[string]api.Report
		want    int64
	}{
		{"the primary itself", "n1", 0, "n1", 0, nil, 0},
		{"unknown position", "n2", 0, "n1", 100, nil, -1},
		{"behind what the primary says", "n2", 60, "n1", 50, map[string]api.Report{"n1": at(100)}, 40},
		{"behind what the primary wrote last", "n2", 60, "n1", 100, nil, 40},
		{"the newer of both counts", "n2", 60, "n1", 100, map[string]api.Report{"n1": at(80)}, 40},
		{"in step", "n2", 100, "n1", 0, map[string]api.Report{"n1": at(100)}, 0},
		{"ahead of an old report", "n2", 120, "n1", 0, map[string]api.Report{"n1": at(100)}, 0},
		{"no primary", "n2", 60, "", 100, map[string]api.Report{"": at(500)}, 40},
	} {
		t.Run(tc.name, func(t *testing.T) {
			v := patroni.ClusterView{Status: patroni.StatusState{Optime: tc.optime}}
			if got := replicationLag(tc.member, tc.lsn, tc.leader, v, tc.reports); got != tc.want {
				t.Errorf("lagOf = %d, want %d", got, tc.want)
			}
		})
	}
}

func TestMemberStatus(t *testing.T) {
	soon, late := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2031, 1, 1, 0, 0, 0, 0, time.UTC)
	view := patroni.ClusterView{
		Leader: "n1", Sync: patroni.SyncState{Leader: "n1", Standbys: []string{"n2"}}, Status: patroni.StatusState{Optime: 1000},
		Members: []patroni.MemberKey{
			{Name: "n1", State: "running", Timeline: 3, XLogLocation: 1000},
			{Name: "n2", State: "streaming", Timeline: 3, XLogLocation: 900, Tags: map[string]any{"nofailover": true}},
		},
	}
	etcd := api.EtcdStatus{LeaderID: 3, Members: []api.EtcdMember{
		{ID: 1, Name: "n1"}, {ID: 2, PeerURL: "https://10.0.0.2:2380", Learner: true}, {ID: 3, Name: "w"},
	}}
	reports := map[string]api.Report{
		"n1": {Version: "2", Postgres: api.PostgresReport{Role: api.Primary, State: "running", Timeline: 3, LSN: 1000}},
		"n2": {Version: "2", Problems: []string{"p"}, Waiting: "w",
			Postgres: api.PostgresReport{Role: api.Replica, State: "streaming", Timeline: 3, LSN: 940},
			Children: []api.ChildReport{{Name: "patroni", State: "running"}},
			Certs:    []api.CertReport{{Role: pki.RoleNode, NotAfter: late}, {Role: pki.RolePostgres, NotAfter: soon}}},
		"w": {Version: "2"},
	}
	members := testMembers()
	addr := func(i int) netip.Addr { return members[i].Addr }
	for _, tc := range []struct {
		name   string
		member int
		change func(m *cluster.Member, reports map[string]api.Report)
		want   api.MemberStatus
	}{
		{"the primary", 0, nil, api.MemberStatus{
			Name: "n1", Role: cluster.RoleData, Addr: addr(0), PostgresPort: 5442, Reachable: true, Postgres: api.Primary, State: "running",
			Timeline: 3, LSN: 1000, Etcd: api.EtcdVoter, Version: "2",
		}},
		{"the replica, as its node reports it", 1, nil, api.MemberStatus{
			Name: "n2", Role: cluster.RoleData, Addr: addr(1), PostgresPort: 5442,
			Reachable: true, Postgres: api.Replica, State: "streaming",
			Timeline: 3, LSN: 940, LagBytes: 60, Sync: true, NoFailover: true, Etcd: api.EtcdLearner, CertExpires: soon, Version: "2",
			Waiting: "w", Problems: []string{"p"}, Children: reports["n2"].Children, Certificates: reports["n2"].Certs,
		}},
		{"the witness", 2, nil, api.MemberStatus{
			Name: "w", Role: cluster.RoleWitness, Addr: addr(2), Reachable: true,
			LagBytes: -1, Etcd: api.EtcdVoter, EtcdLeader: true, Version: "2",
		}},
		{"silent: only what etcd knows", 1, func(m *cluster.Member, r map[string]api.Report) { delete(r, "n2"); m.Version = "1" },
			api.MemberStatus{
				Name: "n2", Role: cluster.RoleData, Addr: addr(1), PostgresPort: 5442,
				Timeline: 3, LSN: 900, LagBytes: -1, Sync: true, NoFailover: true,
				Etcd: api.EtcdLearner, Version: "1",
			}},
		{"joining", 2, func(m *cluster.Member, r map[string]api.Report) {
			m.Name, m.State, m.Addr = "n9", cluster.StateJoining, netip.MustParseAddr("10.0.0.9")
		}, api.MemberStatus{
			Name: "n9", Role: cluster.RoleWitness, Addr: netip.MustParseAddr("10.0.0.9"), LagBytes: -1, Etcd: api.EtcdNone,
			Waiting: "it has not finished joining",
		}},
		{"its Patroni does not answer", 1, func(m *cluster.Member, r map[string]api.Report) {
			r["n2"] = api.Report{Postgres: api.PostgresReport{State: "patroni does not answer"}}
		}, api.MemberStatus{
			Name: "n2", Role: cluster.RoleData, Addr: addr(1), PostgresPort: 5442, Reachable: true, State: "patroni does not answer",
			Timeline: 3, LSN: 900, LagBytes: 100, Sync: true, NoFailover: true, Etcd: api.EtcdLearner,
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m, r := members[tc.member], map[string]api.Report{}
			for name, report := range reports {
				r[name] = report
			}
			if tc.change != nil {
				tc.change(&m, r)
			}
			tc.want.API = m.APIAddr()
			got := memberStatus(m, view, etcd, "n1", r)
			if diff := cmp.Diff(tc.want, got, cmpAddrs); diff != "" {
				t.Errorf("status (-want +got):\n%s", diff)
			}
		})
	}
}

// newNodeN2 returns node n2 of a three-node cluster.
func newNodeN2(hasEtcdLeader bool) *node.Node {
	return newNode("n2", node.Deps{
		Etcd: func(context.Context) (api.EtcdStatus, error) {
			return api.EtcdStatus{HasLeader: hasEtcdLeader, Members: []api.EtcdMember{{Name: "n1"}, {Name: "n2"}, {Name: "w"}}}, nil
		},
		Generation: func() uint64 { return 1 },
	})
}

// The gate reports identify the node with all commits; Patroni's keys identify the node being promoted.
func TestStatusWithoutPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica := api.Report{Postgres: api.PostgresReport{Role: api.Replica},
			Gate: &api.GateReport{Status: gate.Status{Owner: "n1", Last: "n1"}}}
		for leader, want := range map[string]string{"": "pgha failover --allow-data-loss n2", "n2": "wait: a replica is promoted"} {
			w := node.World{Members: testMembers(), ViewReadAt: time.Now(),
				View: patroni.ClusterView{Leader: leader, Sync: patroni.SyncState{Leader: "n1"}}}
			s := Evaluate(t.Context(), newNodeN2(true), w, map[string]api.Report{"n2": replica, "w": {}})
			if todo := strings.Join(s.ToDo, "\n"); s.Health != api.NoLeader || !strings.Contains(todo, want) {
				t.Errorf("%q has the leader key: %s, to do:\n%s\nwant %q", leader, s.Health, todo, want)
			}
		}
	})
}

func TestGateStatusPrefersOpenedGate(t *testing.T) {
	report := func(last string) api.Report {
		return api.Report{Gate: &api.GateReport{Status: gate.Status{Owner: "n2", Epoch: 4, Last: last}}}
	}
	for range 20 { // map order is random
		if s := gateStatus(map[string]api.Report{"n1": report("n1"), "n3": report("n2")}); s.Last != "n2" {
			t.Fatalf("the last to serve was %s", s.Last)
		}
	}
}

func TestStatusWhenPartitioned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		report := func(leader bool) api.Report {
			return api.Report{Etcd: api.EtcdReport{State: node.EtcdRunning, MemberID: 1, HasLeader: leader}}
		}
		learner := report(true)
		learner.Etcd.Learner = true
		for _, tc := range []struct {
			name    string
			viewAge time.Duration
			n1      api.Report
			want    api.Health
		}{
			{"the primary hears a leader", time.Minute, report(true), api.Unknown},
			{"nobody does", time.Minute, report(false), api.NoLeader},
			{"a learner believes so", time.Minute, learner, api.NoLeader},
			{"an election", 0, report(true), api.Healthy},
		} {
			w := node.World{Members: testMembers(), ViewReadAt: time.Now().Add(-tc.viewAge),
				View: patroni.ClusterView{Leader: "n1", Sync: patroni.SyncState{Leader: "n1", Standbys: []string{"n2"}}}}
			tc.n1.Postgres.Role = api.Primary
			replica := report(false)
			replica.Postgres.Role = api.Replica
			s := Evaluate(t.Context(), newNodeN2(false), w, map[string]api.Report{"n1": tc.n1, "n2": replica, "w": report(false)})
			if s.Health != tc.want || strings.Contains(strings.Join(s.ToDo, "\n"), "clients cannot write") {
				t.Errorf("%s: %s: %s, %q; want %s", tc.name, s.Health, s.Verdict, s.ToDo, tc.want)
			}
		}
	})
}

func TestEtcdOutageReason(t *testing.T) {
	long, now := time.Now().Add(-time.Minute), time.Now()
	for _, tc := range []struct {
		name           string
		r              api.EtcdReport
		localHasLeader bool
		want           string
	}{
		{"it votes", api.EtcdReport{State: node.EtcdRunning, MemberID: 1, HasLeader: true, LedAt: now}, true, ""},
		{"refused", api.EtcdReport{State: "no space for etcd", LedAt: now}, true, api.EtcdStopped},
		{"refused, and there is no majority", api.EtcdReport{State: "no space for etcd", LedAt: now}, false, api.EtcdStopped},
		{"started again", api.EtcdReport{State: node.EtcdRunning, LedAt: now}, true, ""},
		{"an election", api.EtcdReport{State: node.EtcdRunning, MemberID: 1, LedAt: now}, true, ""},
		{"it has just started", api.EtcdReport{State: "waiting for a majority", MemberID: 1, LedAt: now}, true, api.EtcdDeaf},
		{"cut off", api.EtcdReport{State: node.EtcdRunning, MemberID: 1, LedAt: long}, true, api.EtcdDeaf},
		{"nobody has a leader", api.EtcdReport{State: node.EtcdRunning, MemberID: 1, LedAt: long}, false, ""},
		{"this node, whom nobody has asked", api.EtcdReport{State: node.EtcdRunning, MemberID: 1}, true, ""},
		{"not told", api.EtcdReport{LedAt: long}, true, ""},
	} {
		if got := etcdOutageReason(api.Report{At: now, Etcd: tc.r}, tc.localHasLeader); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestOrphanEtcdMembers(t *testing.T) {
	members := []api.EtcdMember{
		{Name: "n1", PeerURL: "https://10.0.0.1:2380"},
		{PeerURL: "https://10.0.0.2:2380"}, // n2, not started yet
		{Name: "w", PeerURL: "https://10.9.9.9:2380"},
	}
	if got := orphanMembers(testMembers(), members).Lines(); len(got) > 0 {
		t.Errorf("ghosts among members of the node list: %q", got)
	}
	got := orphanMembers(testMembers(), append(members, api.EtcdMember{Name: "old", PeerURL: "https://10.0.0.7:2380"})).Lines()
	if len(got) != 1 || !strings.Contains(got[0], `"old" (https://10.0.0.7:2380) that is not a node`) {
		t.Errorf("ghosts = %q", got)
	}
}

func TestMaintenanceToDo(t *testing.T) {
	m := cluster.Member{Name: "n2",
		Maintenance: &cluster.Maintenance{Since: time.Now().Add(-2 * time.Hour), By: "root@n1", Reason: "kernel update"}}
	want := "n2 is in maintenance, for 2h so far (root@n1: kernel update): pgha maintenance leave n2"
	if got := maintenanceConditions([]cluster.Member{{Name: "n1"}, m}, time.Now()).Lines(); len(got) != 1 || got[0] != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestCAToDo(t *testing.T) {
	now := time.Now()
	for _, tt := range []struct {
		name      string
		expiresIn time.Duration
		ca        *cluster.CAState
		want      string // "" = nothing
	}{
		{"a young one", 2 * pki.CARotationWindow, nil, ""},
		{"one that ends within a year", pki.CARotationWindow - time.Hour, nil, "pgha rotate ca"},
		{"one of which status tells first", caUrgentWindow - time.Hour, nil, ""},
		{"the second one does", pki.CARotationWindow - time.Hour, &cluster.CAState{Phase: cluster.CADone}, "pgha rotate ca"},
	} {
		got := strings.Join(caNotes(node.World{CA: tt.ca}, []api.CAReport{{NotAfter: now.Add(tt.expiresIn)}}, now).Lines(), "\n")
		if !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestUninspectedDatabases(t *testing.T) {
	got := uninspectedDatabases([]api.MemberStatus{{Name: "n1"}, {Name: "n2", Silent: []string{"big", "a", "b"}}}).Lines()
	if len(got) != 1 || !strings.HasPrefix(got[0], "n2: database big and 2 more: ") {
		t.Errorf("to do is %q", got)
	}
}

func TestPendingRestartsToDo(t *testing.T) {
	pending := func(names ...string) (out []api.PendingRestart) {
		for _, n := range names {
			out = append(out, api.PendingRestart{Part: n})
		}
		return out
	}
	got := pendingRestarts([]api.MemberStatus{
		{Name: "n1", RestartPending: pending(api.PartPostgres, api.PartHAProxy)},
		{Name: "n2", RestartPending: pending(api.PartPatroni), SettingsPending: true}, {Name: "w"},
	}).Lines()
	want := []string{
		"new versions are installed on n1 (postgresql, haproxy) and n2 (patroni), but the old ones are still running: pgha upgrade postgres",
		"changed settings need a restart of PostgreSQL on n2: pgha restart --rolling --pending",
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("what is to do (-want +got):\n%s", d)
	}
	if got := pendingRestarts([]api.MemberStatus{{Name: "n1"}}).Lines(); got != nil {
		t.Errorf("nothing is pending, and to do is %v", got)
	}
}
