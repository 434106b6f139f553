//go:build integration || full

package daemon

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/config"
)

// A removed node stays removed after a restart, and its services stay stopped.
func TestRemovalSurvivesRestart(t *testing.T) {
	n := openTestDaemon(t)
	r := config.Removal{At: time.Unix(1900000000, 0).UTC(), By: "root@n2", Why: "it was removed"}
	n.selfFence.MarkRemoved(r)
	n.selfFence.MarkRemoved(config.Removal{Why: "again"}) // the first removal wins
	const text = `this node was removed from cluster "shop" by root@n2 at 2030-03-17T17:46:40Z (it was removed)`
	s := n.Status(t.Context())
	if s.Health != api.Unknown || s.Verdict != text || len(s.ToDo) != 1 ||
		!strings.Contains(s.ToDo[0], "pgha reset, then pgha join TOKEN") {
		t.Errorf("status is %+v", s)
	}
	state, err := config.LoadState(n.Paths)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(&r, state.Removed); d != "" || state.ClusterID != n.State.ClusterID {
		t.Errorf("on disk (-want +got):\n%s", d)
	}
	restarted, err := Open(Options{Paths: n.Paths, Log: discardLog()})
	if err != nil {
		t.Fatal(err)
	}
	useLoopback(t, restarted)
	restarted.assemble()
	if got := restarted.Status(t.Context()).Verdict; got != text {
		t.Errorf("after a restart: %s", got)
	}
	if !n.holds.StartsBlocked() {
		t.Error("Patroni would be started again")
	}
}
