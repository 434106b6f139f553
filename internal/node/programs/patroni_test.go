package programs

import (
	"context"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

func TestMustWait(t *testing.T) {
	up := patroni.ClusterView{Initialized: true}
	for _, tc := range []struct {
		name       string
		bootstrap  bool
		w          node.World
		wait       bool
		waitReason string
	}{
		{"nothing is known", true, node.World{}, true, "waiting for etcd: n1, n2"},
		{"the founder initialises", true, node.World{ViewFresh: true}, false, ""},
		{"others wait for it", false, node.World{ViewFresh: true}, true, "waiting for the first node to initialise PostgreSQL"},
		{"others once it has", false, node.World{ViewFresh: true, View: up}, false, ""},
		{"what was known does not count", false, node.World{View: up}, true, "waiting for etcd"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			ps := newTestManager(t)
			ps.n.State.IsBootstrapNode = tc.bootstrap
			wait, waitReason := ps.mustWait(tc.w)
			if wait != tc.wait || !strings.Contains(waitReason, tc.waitReason) {
				t.Errorf("mustWait = %v, %q, want %v, %q", wait, waitReason, tc.wait, tc.waitReason)
			}
		})
	}
}

func TestObsoleteSlots(t *testing.T) {
	physical := map[string]any{"type": "physical"}
	for _, tc := range []struct {
		name   string
		config map[string]any
		want   []string
	}{
		{"no configuration", nil, nil},
		{"no slots", map[string]any{"ttl": 30}, nil},
		{"slots of another kind", map[string]any{"slots": "none"}, nil},
		{"members only", map[string]any{"slots": map[string]any{"n1": physical, "n2": physical}}, nil},
		{"one that has left", map[string]any{"slots": map[string]any{"n1": physical, "n3": physical, "lost_1": physical}},
			[]string{"lost_1", "n3"}},
		{"one that was never a member's", map[string]any{"slots": map[string]any{"barman": physical}}, nil},
		{"an operator's logical slot",
			map[string]any{"slots": map[string]any{"cdc": map[string]any{"type": "logical", "database": "d", "plugin": "p"}}}, nil},
		{"an operator's physical slot",
			map[string]any{"slots": map[string]any{"backup": map[string]any{"type": "physical", "lsn": 1}}}, nil},
		{"no slot at all", map[string]any{"slots": map[string]any{"n9": nil}}, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			former := []cluster.FormerMember{{Name: "n2"}, {Name: "n3"}} // n2 has joined again
			got := obsoleteSlots(node.World{Members: testMembers(), Former: former, View: patroni.ClusterView{Config: tc.config}},
				[]cluster.Member{{Name: "lost-1"}})
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("slots (-want +got):\n%s", diff)
			}
		})
	}
}

func TestClassifyPatroniExit(t *testing.T) {
	for line, stop := range map[string]bool{
		"": false, "killed": false,
		"CRITICAL: system ID mismatch, node n2 belongs to a different cluster: 1 != 2": true,
	} {
		got := classifyPatroniExit(supervisor.ExitStatus{Code: 1, LastLog: []string{"first", line, "last"}})
		if (got != supervisor.VerdictRestart) != stop {
			t.Errorf("exit with %q: verdict %+v", line, got)
		}
	}
}

func TestIsProbeFailureExpected(t *testing.T) {
	for k, want := range map[postgres.Kind]bool{
		postgres.Hung: true, postgres.Primary: false, postgres.Recovery: false,
		postgres.Starting: false, postgres.Gone: false, postgres.Unknown: false,
	} {
		if got := isProbeFailureExpected(k); got != want {
			t.Errorf("a silent Patroni beside a PostgreSQL that is %s is excused: %v, want %v", k, got, want)
		}
	}
}

// The node that may initialize the database must know whether that has already happened.
func TestBootstrapNodeNeedsClusterState(t *testing.T) {
	ps := newTestManager(t)
	ps.n.State.IsBootstrapNode = true
	ps.deps.Observe = func(context.Context) (node.World, error) { return node.World{}, nil }
	if err := ps.beforePatroniStart(t.Context()); err == nil || !strings.Contains(err.Error(), "cannot be read yet") {
		t.Errorf("before Patroni: %v", err)
	}
}
