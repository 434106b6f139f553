package inplace

import (
	"errors"
	"log/slog"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops/restore/worker"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

func TestReconcileHoldsReplicaDuringRestore(t *testing.T) {
	n := node.New(config.Paths{}, config.File{Name: "n2", Role: cluster.RoleData},
		config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Deps{})
	restoretest.WithEtcd(t, n)
	pg, holds := &restoretest.FakePostgres{Stopped: make(chan struct{})}, &programs.Holds{}
	state := NewStore(n)
	r := New(n, Deps{Postgres: pg, Holds: holds, Store: state, Jobs: worker.NewJobs(n)})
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
		_, rev, err := state.Fetch(ctx)
		must.Succeed(t, err)
		must.Succeed(t, state.save(ctx, c, rev))
		if err := state.save(ctx, c, rev); !errors.As(err, new(*cluster.Error)) {
			t.Errorf("whoever comes second is told: %v", err)
		}
	}

	pg.Running.Store(true)
	reconcile("nothing is known", false)
	store(restoreState{})
	reconcile("there is no restore", false)
	if _, err := r.replacer.handleHalt(ctx, node.None{}); !errors.As(err, new(*cluster.Error)) || !pg.Running.Load() {
		t.Errorf("a question that comes late is told: %v", err)
	}
	state.SetCached(inPhase(phaseRestore))
	reconcile("what was read is from before the end", false)
	if !pg.Running.Load() {
		t.Fatal("what serves was stopped for a restore that has ended")
	}

	store(inPhase(phaseStopReplicas))
	reconcile("it was away when the others stopped", true)
	<-pg.Stopped
	reconcile("it has stopped", true)
	store(inPhase(phaseStart))
	reconcile("the primary starts", true)
	state.SetCached(restoreState{})
	reconcile("what was read is from before the beginning", true)
	store(inPhase(phaseFollow))
	reconcile("the primary serves", false)
}
