package restore

import (
	"errors"
	"log/slog"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/tests/testetcd"
)

// withEtcd gives a node an etcd of its own.
func withEtcd(t *testing.T, n *node.Node) {
	t.Helper()
	c, stop, err := testetcd.Start(t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, stop()) })
	n.UseEtcd(c, cluster.NewStore(c, n.State.ClusterID))
}

// TestFollow has a replica's node follow the cluster on its way to another state.
func TestFollow(t *testing.T) {
	n := node.New(config.Paths{}, config.File{Name: "n2", Role: cluster.RoleData}, config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Host{})
	withEtcd(t, n)
	pg, holds := &fakePostgres{stopped: make(chan struct{})}, &programs.Holds{}
	r := New(n, Host{LocalPostgres: pg, Holds: holds})
	ctx := t.Context()
	follow := func(when string, want bool) {
		t.Helper()
		must(t, r.Follow(ctx))
		if holds.Down() != want {
			t.Errorf("%s: Patroni is held: %v", when, !want)
		}
	}
	at := func(p phase) course { return course{Now: &journey{Phase: p, Node: "n1", To: "latest"}} }
	store := func(c course) {
		t.Helper()
		_, rev, err := r.course.Fresh(ctx)
		must(t, err)
		must(t, r.put(ctx, c, rev))
		if err := r.put(ctx, c, rev); !errors.As(err, new(*cluster.Error)) {
			t.Errorf("whoever comes second is told: %v", err)
		}
	}

	pg.running.Store(true)
	follow("nothing is known", false)
	store(course{})
	follow("there is no restore", false)
	if _, err := r.haltFor(ctx, node.None{}); !errors.As(err, new(*cluster.Error)) || !pg.running.Load() {
		t.Errorf("a question that comes late is told: %v", err)
	}
	r.course.Knows(at(phaseRestore))
	follow("what was read is from before the end", false)
	if !pg.running.Load() {
		t.Fatal("what serves was stopped for a restore that has ended")
	}

	store(at(phaseReplicas))
	follow("it was away when the others stopped", true)
	<-pg.stopped
	follow("it has stopped", true)
	store(at(phaseStart))
	follow("the primary starts", true)
	r.course.Knows(course{})
	follow("what was read is from before the beginning", true)
	store(at(phaseFollow))
	follow("the primary serves", false)
}
