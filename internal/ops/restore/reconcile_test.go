package restore

import (
	"errors"
	"log/slog"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

// withEtcd gives a node an etcd of its own.
func withEtcd(t *testing.T, n *node.Node) {
	t.Helper()
	c := testetcd.New(t)
	n.SetEtcd(c, cluster.NewStore(c, n.State.ClusterID))
}

func TestReconcileHoldsReplicaDuringRestore(t *testing.T) {
	n := node.New(config.Paths{}, config.File{Name: "n2", Role: cluster.RoleData},
		config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Deps{})
	withEtcd(t, n)
	pg, holds := &fakePostgres{stopped: make(chan struct{})}, &programs.Holds{}
	r := New(n, Deps{LocalPostgres: pg, Holds: holds})
	ctx := t.Context()
	reconcile := func(when string, want bool) {
		t.Helper()
		must.Succeed(t, r.Reconcile(ctx))
		if holds.IsDownExpected() != want {
			t.Errorf("%s: Patroni is held: %v", when, !want)
		}
	}
	inPhase := func(p phase) restoreState {
		return restoreState{Current: &operation{Phase: p, Node: "n1", To: "latest"}}
	}
	store := func(c restoreState) {
		t.Helper()
		_, rev, err := r.state.Fetch(ctx)
		must.Succeed(t, err)
		must.Succeed(t, r.saveState(ctx, c, rev))
		if err := r.saveState(ctx, c, rev); !errors.As(err, new(*cluster.Error)) {
			t.Errorf("whoever comes second is told: %v", err)
		}
	}

	pg.running.Store(true)
	reconcile("nothing is known", false)
	store(restoreState{})
	reconcile("there is no restore", false)
	if _, err := r.handleHalt(ctx, node.None{}); !errors.As(err, new(*cluster.Error)) || !pg.running.Load() {
		t.Errorf("a question that comes late is told: %v", err)
	}
	r.state.SetCached(inPhase(phaseRestore))
	reconcile("what was read is from before the end", false)
	if !pg.running.Load() {
		t.Fatal("what serves was stopped for a restore that has ended")
	}

	store(inPhase(phaseStopReplicas))
	reconcile("it was away when the others stopped", true)
	<-pg.stopped
	reconcile("it has stopped", true)
	store(inPhase(phaseStart))
	reconcile("the primary starts", true)
	r.state.SetCached(restoreState{})
	reconcile("what was read is from before the beginning", true)
	store(inPhase(phaseFollow))
	reconcile("the primary serves", false)
}
