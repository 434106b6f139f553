//go:build integration || full

package selffence

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/founder"
	"pgha/tests/kit/wait"
)

// newInstalledMonitor returns the Monitor of a node that has its files but is not running.
func newInstalledMonitor(t *testing.T) *Monitor {
	t.Helper()
	var s *Monitor
	return attachMonitor(t, &s, founder.New(t, fakeNodeDeps(&s)))
}

func TestFenceSurvivesRestart(t *testing.T) {
	m := newInstalledMonitor(t)
	if err := m.SetGeneration(Generation{Number: 1}); err != nil {
		t.Fatal(err)
	}
	m.processMessage("n2", exchangeMessage{Generation: Generation{Number: 1}})
	if m.Fenced() != nil {
		t.Fatal("barred by its equal")
	}
	m.processMessage("n2", exchangeMessage{Generation: Generation{Number: 2, ID: "x", By: "n2", At: time.Unix(0, 0)}})
	wait.Until(t, "the node is barred", func() bool { return m.Fenced() != nil && m.deps.Holds.StartsBlocked() })
	restarted := loadMonitor(t, m.n.Paths, m.n.Config, m.n.State)
	b := restarted.Fenced()
	if b == nil || !strings.Contains(b.Text, "generation 1 of cluster") ||
		!strings.Contains(b.Text, "n2 has replaced by generation 2 at 1970-01-01 00:00:00Z") {
		t.Errorf("after a restart it says %+v", b)
	}
	if restarted.CanStartEtcd(t.Context()) {
		t.Error("its etcd may start")
	}
	if s := restarted.n.Status(t.Context()); s.Health != api.Unknown || s.Verdict != b.Text {
		t.Errorf("status is %s: %s", s.Health, s.Verdict)
	}
}
