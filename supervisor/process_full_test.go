//go:build full

package supervisor

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pgha/tests/kit/wait"
)

func TestHungChildIsKilledAndRestarted(t *testing.T) {
	s := testSpec(t, loopScript)
	var hung atomic.Bool
	s.Health = func(ctx context.Context) error {
		if hung.Load() {
			<-ctx.Done()
		}
		return ctx.Err()
	}
	s.HealthEvery, s.HealthTimeout, s.HealthFailures = 5*time.Millisecond, 100*time.Millisecond, 2
	s.HealthGrace = time.Hour // ends with the first success
	p, _ := startProcess(t, s)
	wait.Until(t, "a healthy check", func() bool { h := p.Status().Health; return !h.Checked.IsZero() && h.Err == "" })
	pid := p.Status().PID
	hung.Store(true)
	wait.Until(t, "another process", func() bool { st := p.Status(); return st.PID != 0 && st.PID != pid })
	if e := p.Events()[2]; e.To != BackingOff || !strings.Contains(e.Reason, "hung, was killed: 2 health checks failed in a row") {
		t.Errorf("event %+v", e)
	}
	if isAlive(pid) {
		t.Error("the hung process lives")
	}
}
