package programs

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

// Without a leader, every node patches only PostgreSQL's parameters.
func TestDynamicPatch(t *testing.T) {
	w := node.World{View: patroni.ClusterView{Config: patroni.BootstrapDynamic(patroni.Config{})}}
	next := patroni.Config{Async: true, Postgres: map[string]string{"max_connections": "200"}}
	for leader, want := range map[string][]string{"n1": {"pgha", "postgresql", "synchronous_mode"}, "": {"pgha", "postgresql"}, "n2": nil} {
		w.View.Leader = leader
		if got := slices.Sorted(maps.Keys(dynamicPatch(w, "n1", next, nil))); !slices.Equal(got, want) {
			t.Errorf("with the leader %q it changes %q, want %q", leader, got, want)
		}
	}
}

func TestFinishedBootstrapClearsProblem(t *testing.T) {
	ps := newTestManager(t)
	writeFile(t, ps.bootstrapMarkerPath(), "")
	ps.n.Problem(api.CodeBootstrap, errors.New("it does not end"))
	if err := ps.clearBootstrapMarker(); err != nil || len(ps.n.Problems()) > 0 {
		t.Errorf("%v, %v", err, ps.n.Problems())
	}
}
