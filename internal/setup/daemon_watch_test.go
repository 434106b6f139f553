package setup

import (
	"context"
	"fmt"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/systemd"
)

func TestDaemonWatch(t *testing.T) {
	restarting := func(n int) systemd.UnitState { return systemd.UnitState{ActiveState: "activating", Restarts: n} }
	stopped, queued := systemd.UnitState{ActiveState: "inactive"}, systemd.UnitState{ActiveState: "inactive", Queued: true}
	for name, c := range map[string]struct {
		interval time.Duration
		states   []systemd.UnitState
		failed   bool
	}{
		"a slow start":     {time.Minute, []systemd.UnitState{restarting(0), restarting(0), restarting(0)}, false},
		"one crash":        {time.Second, []systemd.UnitState{restarting(0), restarting(1), restarting(1), restarting(1)}, false},
		"earlier crashes":  {time.Second, []systemd.UnitState{restarting(344), restarting(344), restarting(345)}, false},
		"rare crashes":     {time.Hour, []systemd.UnitState{restarting(0), restarting(1), restarting(2), restarting(3)}, false},
		"a loop":           {time.Second, []systemd.UnitState{restarting(0), restarting(1), restarting(2), restarting(3)}, true},
		"a restart":        {time.Minute, []systemd.UnitState{stopped, restarting(0), stopped}, false},
		"a slow mount":     {time.Minute, []systemd.UnitState{queued, queued}, false},
		"a failed request": {time.Minute, []systemd.UnitState{stopped, stopped}, true},
	} {
		watch, now, failed := daemonWatch{}, time.Now(), false
		for _, state := range c.states {
			now = now.Add(c.interval)
			failed = watch.hasFailed(state, now) || failed
		}
		if failed != c.failed {
			t.Errorf("%s: failed is %t", name, failed)
		}
	}
}

func TestInitEndsWithErrorOfExitingDaemon(t *testing.T) {
	h := newFakeHost(t)
	h.fail["start"] = fmt.Errorf("start: %w", systemd.ErrJobFailed)
	h.sys.unitState = func(context.Context) (systemd.UnitState, error) {
		h.unit.Restarts++
		return h.unit, nil
	}
	h.expect(h.Init(t.Context(), validInit()), errDiagnosis.Error(), "confirm install disable prepare start")
}

func TestJoinWithNewTokenOnNode(t *testing.T) {
	h, tok := newFakeHost(t), witnessToken()
	h.serveDaemon()
	h.saveState(config.State{Role: cluster.RoleWitness, TokenID: "old"})
	h.expect(h.Join(t.Context(), witnessJoin, tok), "then repeat the join: pgha reset --force", "check")
	h.fail["check"] = cluster.Errorf(cluster.CodeNameTaken, "the token replaces no node")
	h.expect(h.Join(t.Context(), witnessJoin, tok), "", "check ready")
}
