package inplace

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

func TestUnknownPhaseIsRefusedAndLeftUnchanged(t *testing.T) {
	n := node.New(config.Paths{}, config.File{Name: "n1", Role: cluster.RoleData},
		config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Deps{})
	restoretest.WithEtcd(t, n)
	n.SetWorld(node.World{Members: []cluster.Member{{Name: "n1", Role: cluster.RoleData}}})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := &coordinator{n: n, state: NewStore(n)}
	must.Succeed(t, c.state.save(ctx, restoreState{Current: &operation{Phase: "future", Node: "n1", To: "latest"}}, 0))
	_, revBefore, err := c.state.Fetch(ctx)
	must.Succeed(t, err)

	_, err = c.runPhases(ctx, ops.NewRun("restore", "root@n1", n.Log, func(api.OperationLine) {}))
	if err == nil || !strings.Contains(err.Error(), `the phase "future"`) {
		t.Errorf("got %v, want a refusal that names the phase", err)
	}
	_, revAfter, err := c.state.Fetch(t.Context())
	must.Succeed(t, err)
	if revAfter != revBefore {
		t.Errorf("the operation was stored again: its revision went from %d to %d", revBefore, revAfter)
	}
}
