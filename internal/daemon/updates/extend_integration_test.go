//go:build integration || full

package updates

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/pgprogress"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

// In each case, something changes for an hour, and then nothing does. Time passes by backdating the stored run.
func TestRunWaitsOnlyWhileNodeAdvances(t *testing.T) {
	client, stop, err := testetcd.Start(t.TempDir())
	must.Succeed(t, err)
	defer func() { must.Succeed(t, stop()) }()
	const tick, changesFor = 4 * time.Minute, time.Hour
	for name, c := range map[string]struct {
		lagChange, workSteps int64
		lastProgress         time.Duration
	}{
		"stuck":     {},
		"growing":   {lagChange: 1},
		"shrinking": {lagChange: -1, lastProgress: changesFor},
		"recovery":  {workSteps: 1, lastProgress: changesFor},
	} {
		s := newSituation(string(api.UpdateStepReboot)+" n2 n1", "booted degraded")
		n := node.New(config.Paths{}, config.File{Name: "n2"}, config.State{ClusterID: name}, slog.New(slog.DiscardHandler),
			node.Deps{Status: func(context.Context) api.Status { return s.status }})
		n.SetEtcd(client, cluster.NewStore(client, name))
		n.SetWorld(node.World{Members: []cluster.Member{{Name: "n2", Role: cluster.RoleData}}})
		m := New(n, Deps{})
		job := m.extendJob()
		s.run.Changed = m.now()
		var waited time.Duration
		var rev int64
		for s.run.IsRunning() && waited < 2*changesFor {
			waited += tick
			ticks := int64(min(waited, changesFor) / tick)
			n.SetWork(pgprogress.Work{Kind: pgprogress.Recovery, Steps: uint64(ticks * c.workSteps)})
			s.status.Members[1].Postgres, s.status.Members[1].UnreplayedBytes = api.Replica, 1<<30+ticks*c.lagChange
			s.run.Changed = s.run.Changed.Add(-tick)
			must.Succeed(t, m.state.Put(t.Context(), s.run, rev, nil))
			must.Succeed(t, job.Run(t.Context()))
			s.run, rev, err = m.state.Fetch(t.Context())
			must.Succeed(t, err)
			s.now = m.now()
			s.run, _ = decideStep(s.run, s.observation)
		}
		idle := waited - c.lastProgress
		if s.run.State != api.UpdateFailed || idle < waitLimit-stepWorkLimit || idle > waitLimit+stepWorkLimit {
			t.Errorf("%s: the run is %s after %s", name, s.run.State, waited)
		}
	}
}
