//go:build full

package daemon

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/install"
)

// A witness has no PostgreSQL and no managed processes, so its components and local endpoints must not use them. The cluster
// tests cover the components that need the kernel or etcd.
func TestWitnessRunsWithoutPostgres(t *testing.T) {
	f := newJoinFixture(t)
	p, cfg := tempPaths(t), testConfig("n2", cluster.RoleWitness)
	cfg.Address = netip.MustParseAddr("10.0.0.2")
	j := install.NewJoiner(p, cfg, cluster.Token{ID: "t1", ClusterID: f.id.ID, Role: cluster.RoleWitness}, nil)
	req, err := j.Request()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := j.Finish(f.accept(t, req)); err != nil {
		t.Fatal(err)
	}
	n, err := Open(Options{Paths: p, Log: discardLog(), Foreground: true})
	if err != nil {
		t.Fatal(err)
	}
	useLoopback(t, n)
	n.assemble()
	n.loadSavedState()
	world := n.World()
	world.Members = onLoopback(n, world.Members)
	n.SetWorld(world)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	for name, run := range n.loops() {
		if strings.Contains(name, "firewall") || strings.HasPrefix(name, "serve") || name == "run etcd" || name == "reconcile" {
			continue
		}
		group.Go(func() error { return run(ctx) })
	}
	for _, e := range n.endpoints() {
		if path, ok := strings.CutPrefix(e.Pattern, "GET "); ok && e.Access == node.Operator {
			w := httptest.NewRecorder()
			e.Handler(w, httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil))
			if w.Code >= 500 && w.Code != http.StatusServiceUnavailable {
				t.Errorf("%s: %d %s", path, w.Code, w.Body)
			}
		}
	}
	if err := group.Wait(); err != nil {
		t.Error(err)
	}
}
