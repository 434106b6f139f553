//go:build integration || full

package selffence

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/founder"
	"pgha/tests/wait"
)

// opened is the standing of a node that is not running: it has its files.
func opened(t *testing.T) *Standing {
	t.Helper()
	var s *Standing
	return of(t, &s, founder.New(t, hostOf(&s)))
}

// TestBarOutlivesRestart: a node that was replaced knows it when it starts anew.
func TestBarOutlivesRestart(t *testing.T) {
	n := opened(t)
	if err := n.SetGeneration(Generation{Number: 1}); err != nil {
		t.Fatal(err)
	}
	n.met("n2", meeting{Generation: Generation{Number: 1}})
	if n.Barred() != nil {
		t.Fatal("barred by its equal")
	}
	n.met("n2", meeting{Generation: Generation{Number: 2, ID: "x", By: "n2", At: time.Unix(0, 0)}})
	wait.Until(t, "the node is barred", func() bool { return n.Barred() != nil && n.host.Holds.StartsBlocked() })
	again := loaded(t, n.Paths, n.Config, n.State)
	b := again.Barred()
	if b == nil || !strings.Contains(b.Text, "generation 1 of cluster") || !strings.Contains(b.Text, "n2 has replaced by generation 2 at 1970-01-01 00:00:00Z") {
		t.Errorf("after a restart it says %+v", b)
	}
	if again.MayStartEtcd(t.Context()) {
		t.Error("its etcd may start")
	}
	if s := again.Status(t.Context()); s.Health != api.Unknown || s.Verdict != b.Text || len(s.ToDo) == 0 {
		t.Errorf("status is %s: %s %v", s.Health, s.Verdict, s.ToDo)
	}
}
