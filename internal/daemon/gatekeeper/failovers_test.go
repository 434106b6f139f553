package gatekeeper

import (
	"log/slog"
	"testing"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

func TestRestoreIsNoFailover(t *testing.T) {
	for name, tc := range map[string]struct {
		restoring *api.Restoring
		want      int
	}{
		"no restore":                      {nil, 1},
		"the start of the restored data":  {&api.Restoring{Node: "n2"}, 0},
		"a failover before it or after":   {&api.Restoring{Node: "n2", Serves: true}, 1},
		"another node than that restored": {&api.Restoring{Node: "n1"}, 1},
	} {
		cfg := config.File{Name: "n2", Role: cluster.RoleData}
		n := node.New(config.Paths{Lib: t.TempDir()}, cfg, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
		n.SetWorld(node.World{Restoring: tc.restoring})
		k := New(n)
		k.onFailover(gate.Failover{From: "n1", To: "n2", Loss: gate.LossForced})
		if len(k.unsavedFailovers) != tc.want || k.FailoverCounts()[Failover] != tc.want {
			t.Errorf("%s: recorded %+v", name, k.unsavedFailovers)
		}
	}
}
