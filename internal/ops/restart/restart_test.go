package restart

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/postgres"
)

// healthyCluster returns a primary n1, a synchronous replica n2 and a witness.
func healthyCluster() restartObservation {
	data := func(name, role string) switchover.Member {
		return switchover.Member{MemberStatus: api.MemberStatus{Name: name, Role: cluster.RoleData, Reachable: true, Postgres: role,
			State: "running", Timeline: 3, Sync: role == api.Replica}, Streaming: role == api.Replica}
	}
	return restartObservation{
		Observation: switchover.Observation{Leader: "n1", Members: []switchover.Member{
			data("n1", api.Primary), data("n2", api.Replica),
			{MemberStatus: api.MemberStatus{Name: "w", Role: cluster.RoleWitness, Reachable: true}},
		}},
		pending: map[string]string{}, pendingProcesses: map[string][]string{},
	}
}

// checkError checks that err contains wantErr, or is nil if wantErr is "".
func checkError(t *testing.T, name string, err error, wantErr string) {
	t.Helper()
	if wantErr == "" && err != nil || wantErr != "" && (err == nil || !strings.Contains(err.Error(), wantErr)) {
		t.Errorf("%s: error is %v, want one that says %q", name, err, wantErr)
	}
}

func TestDecideRestart(t *testing.T) {
	all := api.RestartRequest{Rolling: true}
	for name, tc := range map[string]struct {
		change  func(*restartObservation)
		req     api.RestartRequest
		want    restartPlan
		wantErr string
	}{
		"all, rolling":          {req: all, want: restartPlan{replicas: []string{"n2"}, primary: "n1", switchOver: true}},
		"a replica":             {req: api.RestartRequest{Node: "n2"}, want: restartPlan{replicas: []string{"n2"}}},
		"the primary, in place": {req: api.RestartRequest{Node: "n1"}, want: restartPlan{primary: "n1"}},
		"the primary, rolling":  {req: api.RestartRequest{Node: "n1", Rolling: true}, want: restartPlan{primary: "n1", switchOver: true}},
		"nothing named": {req: api.RestartRequest{Pending: true},
			wantErr: "Name one of n1, n2, or restart all, one after the other, with --rolling"},
		"an unknown node": {req: api.RestartRequest{Node: "n9"}, wantErr: "the cluster has n1, n2, w"},
		"a witness": {req: api.RestartRequest{Node: "w"},
			wantErr: "w is a witness and has no PostgreSQL: the data nodes are n1, n2"},
		"no primary": {change: func(o *restartObservation) { o.Leader = "" }, req: all, wantErr: "no primary"},
		"a switchover under way": {change: func(o *restartObservation) { o.PendingRequest = "a switchover" },
			req: api.RestartRequest{Node: "n2"}, wantErr: "already"},
		"paused, rolling": {change: func(o *restartObservation) { o.Paused = true }, req: all, wantErr: "pgha resume first"},
		"paused, one by name": {change: func(o *restartObservation) { o.Paused = true },
			req: api.RestartRequest{Node: "n2"}, want: restartPlan{replicas: []string{"n2"}}},
		"a replica that is away": {change: func(o *restartObservation) { o.Members[1].Reachable = false },
			req: all, wantErr: "the daemon on n2 does not answer"},
		"a replica that lags": {change: func(o *restartObservation) { o.Members[1].Streaming = false },
			req: all, wantErr: "n2 does not stream from n1"},
		"one that lags, by name": {change: func(o *restartObservation) { o.Members[1].Streaming = false },
			req: api.RestartRequest{Node: "n2"}, want: restartPlan{replicas: []string{"n2"}}},
		"nobody to hand over to": {change: func(o *restartObservation) { o.Members[1].Sync = false },
			req: all, wantErr: "it is not in sync yet"},
		"a way without hand-over": {change: func(o *restartObservation) { o.Members[1].NoFailover = true },
			req: api.RestartRequest{Node: "n1", Rolling: true}, wantErr: "pgha restart n1 restarts it in place"},
		"a single node, rolling": {
			change: func(o *restartObservation) { o.Members = o.Members[:1] }, req: all,
			wantErr: "no replica can take over from n1: there is no replica",
		},
		"nothing pending": {req: api.RestartRequest{Rolling: true, Pending: true}},
		"a replica's pending": {
			change: func(o *restartObservation) { o.pending["n2"] = "changed settings" },
			req:    api.RestartRequest{Rolling: true, Pending: true}, want: restartPlan{replicas: []string{"n2"}},
		},
		"the primary's pending": {
			change: func(o *restartObservation) { o.pending["n1"] = "changed settings" },
			req:    api.RestartRequest{Rolling: true, Pending: true}, want: restartPlan{primary: "n1", switchOver: true},
		},
		"a smaller value": {
			change: func(o *restartObservation) {
				o.pending["n1"], o.pending["n2"], o.decreased = "changed settings", "changed settings", []string{"max_connections"}
			},
			req:  api.RestartRequest{Rolling: true, Pending: true},
			want: restartPlan{primary: "n1", decreased: []string{"max_connections"}, replicasAfter: []string{"n2"}},
		},
		"a smaller and a larger value": {
			change: func(o *restartObservation) {
				o.pending["n1"], o.pending["n2"] = "changed settings", "changed settings"
				o.decreased, o.increased = []string{"max_connections"}, []string{"max_wal_senders"}
			},
			req: api.RestartRequest{Rolling: true, Pending: true},
			want: restartPlan{replicas: []string{"n2"}, primary: "n1",
				decreased: []string{"max_connections"}, replicasAfter: []string{"n2"}},
		},
		"a smaller value, the primary alone": {
			change: func(o *restartObservation) {
				o.pending["n1"], o.decreased = "changed settings", []string{"max_connections"}
			},
			req: api.RestartRequest{Node: "n1", Rolling: true, Pending: true}, want: restartPlan{primary: "n1", switchOver: true},
		},
		"other programs": {
			change: func(o *restartObservation) { o.pendingProcesses["n1"] = []string{api.PartHAProxy} },
			req:    api.RestartRequest{Rolling: true, Pending: true}, want: restartPlan{processNodes: []string{"n1"}},
		},
		"other programs stay without --pending": {
			change: func(o *restartObservation) { o.pendingProcesses["n2"] = []string{api.PartHAProxy} },
			req:    api.RestartRequest{Node: "n2"}, want: restartPlan{replicas: []string{"n2"}},
		},
	} {
		o := healthyCluster()
		if tc.change != nil {
			tc.change(&o)
		}
		got, err := decideRestart(o, tc.req)
		checkError(t, name, err, tc.wantErr)
		if d := cmp.Diff(tc.want, got, cmp.AllowUnexported(restartPlan{})); err == nil && d != "" {
			t.Errorf("%s: plan (-want +got):\n%s", name, d)
		}
	}
}

func TestDecideUpgradeOrder(t *testing.T) {
	o := healthyCluster()
	got, err := decideUpgradeOrder(o)
	if d := cmp.Diff([]string{"n2", "n1"}, got); err != nil || d != "" {
		t.Errorf("order (-want +got): %v\n%s", err, d)
	}
	o.Members[1].Reachable = false
	_, err = decideUpgradeOrder(o)
	checkError(t, "a node that is away", err, "so that all nodes are upgraded")
	o = healthyCluster()
	o.Members[1].Streaming = false
	_, err = decideUpgradeOrder(o)
	checkError(t, "a replica that lags", err, "does not stream")
}

func TestClassifyLimitChanges(t *testing.T) {
	smaller, larger := classifyLimitChanges([]postgres.PendingSetting{
		{Name: "max_connections", Value: "100", Next: "60"}, {Name: "max_wal_senders", Value: "9", Next: "10"},
		{Name: "shared_buffers", Value: "16384", Next: "128MB"}, {Name: "max_replication_slots", Value: "10", Next: "9"},
		{Name: "max_worker_processes", Value: "8", Next: "8"},
	})
	if diff := cmp.Diff([][]string{{"max_connections"}, {"max_wal_senders"}}, [][]string{smaller, larger}); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
