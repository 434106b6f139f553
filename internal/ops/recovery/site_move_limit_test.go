package recovery

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgprogress"
)

// In each case, something changes once a minute for ten minutes, and then nothing does.
func TestMoveWaitsOnlyWhileTargetAdvances(t *testing.T) {
	const changesFor = 10 * time.Minute
	for name, c := range map[string]struct {
		lagChange, workSteps int64
		want                 time.Duration
	}{
		"stuck":         {want: moveStallLimit},
		"growing lag":   {lagChange: 1, want: moveStallLimit},
		"shrinking lag": {lagChange: -1, want: changesFor + moveStallLimit},
		"recovery":      {workSteps: 1, want: changesFor + moveStallLimit},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
			n.SetWorld(node.World{Members: []cluster.Member{{Name: "n1", Role: cluster.RoleData}}})
			n.Attach(node.Deps{Status: func(context.Context) api.Status {
				minutes := int64(min(time.Since(start), changesFor) / time.Minute)
				n.SetWork(pgprogress.Work{Kind: pgprogress.Recovery, Steps: uint64(minutes * c.workSteps)})
				return api.Status{Members: []api.MemberStatus{{Name: "n1", LagBytes: 1<<40 + minutes*c.lagChange}}}
			}})
			operation, cancel := stall.WithLimit(t.Context(), 2*moveStallLimit)
			defer cancel()
			_, err := New(n, Deps{}).movePrimary(operation, ops.NewRun("site-move", "test", n.Log, func(api.OperationLine) {}))
			waited := time.Since(start).Truncate(time.Minute)
			if waited != c.want || err == nil || !strings.Contains(err.Error(), "without progress, waiting until n1 streams") {
				t.Errorf("%s: ended after %s, want %s: %v", name, waited, c.want, err)
			}
		})
	}
}
