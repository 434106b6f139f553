package major

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

var upgraded = upgradeState{Phase: phaseAwaitFinish, From: 15, To: 17, Node: "n1", RollbackNode: "n2",
	OldID: "7000000000000000001", NewID: "7000000000000000002"}

func newReplicaUpgrader() *Upgrader {
	n := node.New(config.Paths{}, config.File{Name: "n2", Cluster: "main"}, config.State{ClusterID: "ID"},
		slog.New(slog.DiscardHandler), node.Deps{})
	n.SetWorld(node.World{Members: []cluster.Member{{Name: "n2", Role: cluster.RoleData}}})
	return New(n, Deps{AllowLongPass: func() func() { return func() {} }})
}

// newUpgradedCluster returns the only member that answers, in a cluster whose last primary is owner.
func newUpgradedCluster(t *testing.T, owner string, state gate.State) *Upgrader {
	u, c := newReplicaUpgrader(), testetcd.New(t)
	u.n.SetEtcd(c, cluster.NewStore(c, u.n.State.ClusterID))
	must.Succeed(t, u.saveState(t.Context(), upgraded, 0, nil))
	testetcd.Put(t, c, u.n.GateKey(), gate.Record{Owner: owner, PromiseMS: 1, State: state}.Encode())
	testetcd.Put(t, c, patroni.Prefix("main")+patroni.KeyInitialize, upgraded.NewID)
	if state == gate.Open {
		testetcd.Put(t, c, patroni.Prefix("main")+patroni.KeyLeader, owner)
	}
	FactsTask.Register(u.n, func(context.Context, Request) (Facts, error) { return Facts{RetainedSize: 1}, nil })
	return u
}

func TestFinishNeedsIntactPrimary(t *testing.T) {
	finish := func(u *Upgrader) error {
		_, err := u.runPreflight(t.Context(), api.MajorRequest{Finish: true})
		return err
	}
	assertRefusal(t, finish(newUpgradedCluster(t, "n2", gate.Promoting)), "cannot be checked")
	u := newUpgradedCluster(t, "n2", gate.Open)
	assertRefusal(t, finish(u), "")
	u.n.SetWorld(node.World{Members: u.n.World().Members, Data: map[string]api.DataState{"n2": {Reported: "invalid page"}}})
	assertRefusal(t, finish(u), "only intact copy")
	etcd, err := u.n.Etcd()
	must.Succeed(t, err)
	testetcd.Put(t, etcd, u.n.GateKey(), "damaged")
	for _, req := range []api.MajorRequest{{Finish: true}, {Back: true}} {
		if _, err := u.runPreflight(t.Context(), req); err == nil || errors.Is(err, cluster.ErrConflict) {
			t.Errorf("%+v with an unknown primary: %v", req, err)
		}
	}
}

func TestRollbackKeepsAllCopiesWithoutPrimary(t *testing.T) {
	for name, c := range map[string]struct {
		owner               string
		state               gate.State
		failsLater, keepAll bool
	}{
		"the primary serves":         {"n2", gate.Open, false, false},
		"the primary is silent":      {"n1", gate.Open, false, true},
		"the primary does not serve": {"n2", gate.Promoting, false, true},
		"it fails after the check":   {"n2", gate.Open, true, true},
	} {
		u, req := newUpgradedCluster(t, c.owner, c.state), api.MajorRequest{Back: true}
		o, err := u.runPreflight(t.Context(), req)
		must.Succeed(t, err)
		if warning := o.describe(req).Warning; strings.Contains(warning, "each node") != (c.keepAll && !c.failsLater) {
			t.Errorf("%s: the plan says %q", name, warning)
		}
		if c.failsLater {
			etcd, err := u.n.Etcd()
			must.Succeed(t, err)
			testetcd.Put(t, etcd, u.n.GateKey(), gate.Record{Owner: "n1", PromiseMS: 1, State: gate.Promoting}.Encode())
		}
		errStop := errors.New("the test ends here")
		HaltTask.Register(u.n, func(context.Context, node.None) (HaltResult, error) { return HaltResult{}, errStop })
		run := ops.NewRun("upgrade", "root@n2", u.n.Log, func(api.OperationLine) {})
		if err := u.rollBack(t.Context(), run, o, false, &api.MajorResult{}); !errors.Is(err, errStop) {
			t.Fatalf("%s: %v", name, err)
		}
		o, err = u.runPreflight(t.Context(), req)
		if err != nil || o.state.KeepAll != c.keepAll || strings.Contains(o.describe(req).Warning, "each node") != c.keepAll {
			t.Errorf("%s: a repeated command finds %+v (%v)", name, o, err)
		}
	}
}

func TestRollbackKeepsAllCopiesIfPrimaryFailsToStop(t *testing.T) {
	for _, c := range []struct {
		lastPrimary  string
		before, want bool
	}{{"n2", false, true}, {"n3", false, false}, {"n3", true, true}} {
		u := newUpgradedCluster(t, c.lastPrimary, gate.Open)
		state, rev, err := u.state.Fetch(t.Context())
		must.Succeed(t, err)
		state.Phase, state.LastPrimary, state.RollbackNode = phaseRollbackHalt, c.lastPrimary, "n1"
		state.KeepAll = c.before
		must.Succeed(t, u.saveState(t.Context(), state, rev, nil))
		HaltTask.Register(u.n, func(context.Context, node.None) (HaltResult, error) { return HaltResult{}, errors.New("no answer") })
		ctx, cancel := context.WithCancel(t.Context())
		run := ops.NewRun("upgrade", "root@n2", u.n.Log, func(api.OperationLine) {
			if state, _, err = u.state.Fetch(t.Context()); state.Phase == phaseRollbackStart {
				cancel() // nothing would start
			}
		})
		ended := u.switchToOldVersion(ctx, run, state, &api.MajorResult{})
		cancel()
		if state.Phase != phaseRollbackStart || state.KeepAll != c.want {
			t.Errorf("n2 fails to stop, with %+v: %+v (%v, %v)", c, state, err, ended)
		}
	}
}

func TestReplicaRetiresNewData(t *testing.T) {
	for name, c := range map[string]struct {
		state         upgradeState
		isEmpty, kept bool
	}{
		"the primary keeps the writes": {state: upgradeState{LastPrimary: "n1"}},
		"it was not checked":           {state: upgradeState{LastPrimary: "n1", KeepAll: true}, kept: true},
		"there is nothing to keep":     {state: upgradeState{LastPrimary: "n1", KeepAll: true}, isEmpty: true},
		"the writes are discarded":     {state: upgradeState{LastPrimary: "n1", KeepAll: true, Discard: true}},
	} {
		data := filepath.Join(t.TempDir(), "data")
		must.Succeed(t, os.Mkdir(data, 0o700))
		if !c.isEmpty {
			must.Succeed(t, os.WriteFile(filepath.Join(data, "PG_VERSION"), []byte("17\n"), 0o600))
		}
		must.Succeed(t, newReplicaUpgrader().retireNewData(c.state, data, t.TempDir()))
		if aside, err := filepath.Glob(data + ".aside-*"); err != nil || (len(aside) > 0) != c.kept {
			t.Errorf("%s: kept %v (%v)", name, aside, err)
		}
	}
}

func TestMayHaveRows(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	must.Succeed(t, os.Symlink(data, data))
	if !mayHaveRows(data) {
		t.Error("an unreadable directory has none")
	}
	data = t.TempDir()
	must.Succeed(t, os.WriteFile(filepath.Join(data, "PG_VERSION"), []byte("17\n"), 0o600))
	if patroni.DeleteData(data, func() error { return os.ErrClosed }) == nil || mayHaveRows(data) {
		t.Error("partly deleted data has some")
	}
}
