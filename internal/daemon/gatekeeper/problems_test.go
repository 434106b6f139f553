package gatekeeper

import (
	"errors"
	"log/slog"
	"testing"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/pg/postgres"
)

// newKeeper returns a Keeper for a node without running processes.
func newKeeper() *Keeper {
	log := slog.New(slog.DiscardHandler)
	n := node.New(config.Paths{}, config.File{Name: "n1", Role: cluster.RoleData}, config.State{}, log, node.Deps{})
	return &Keeper{n: n, deps: Deps{Watcher: postgres.New(postgres.Config{}), Holds: &programs.Holds{}},
		Gate: gate.New(gate.Config{Self: "n1", Log: log})}
}

// A PostgreSQL that could not be stopped may exit later.
func TestDemotionProblemClears(t *testing.T) {
	for state, cleared := range map[postgres.Kind]bool{postgres.Gone: true, postgres.Recovery: true,
		postgres.Primary: false, postgres.Hung: false, postgres.Unknown: false} {
		g := newKeeper()
		g.n.Problem(api.CodeDemotion, errors.New("it does not end"))
		if g.clearDemotionProblem(state); (len(g.n.Problems()) == 0) != cleared {
			t.Errorf("%v: %v", state, g.n.Problems())
		}
	}
}

// An operator may free disk space after a failed switchover.
func TestDiskSwitchoverProblemClears(t *testing.T) {
	g := newKeeper()
	g.n.Problem(api.CodeDiskSwitchover, errors.New("no replica is in sync"))
	r := &reactor{keeper: g, watcher: g.deps.Watcher, gate: g.Gate}
	if r.newDiskCheck(t.Context())(); len(g.n.Problems()) > 0 {
		t.Errorf("there is room: %v", g.n.Problems())
	}
}
