package databases

import (
	"log/slog"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

func TestStatisticsSchedule(t *testing.T) {
	t.Parallel()
	var s statisticsSchedule
	p := postgres.Probe{Kind: postgres.Recovery, Started: 1}
	expect := func(state string, elapsed time.Duration, want bool) {
		t.Helper()
		if p.At += elapsed; s.due(p) != want {
			t.Errorf("%s: due is not %v", state, want)
		}
	}
	expect("replica", time.Hour, false)
	p.Kind = postgres.Primary
	expect("just promoted", time.Hour, false)
	expect("no replica yet", statisticsDelay, false)
	p.Replicas = []postgres.Replica{{User: patroni.ReplicationUser, State: "streaming"}}
	expect("replica streams", 0, true)
	s.attempts = 1
	expect("failed once", 0, false)
	expect("second attempt", statisticsDelay, true)
	s.done = true
	expect("done", time.Hour, false)
	p.Started, p.Replicas = 2, nil
	expect("promoted again", 0, false)
	expect("replica stays away", statisticsDelayAlone, true)
}

func TestStatisticsAreRefreshedWhileOldVersionIsKept(t *testing.T) {
	t.Parallel()
	deps := node.Deps{Gate: func() gate.Status { return gate.Status{Self: true} }}
	n := node.New(config.Paths{}, config.File{Name: "n2"}, config.State{}, slog.New(slog.DiscardHandler), deps)
	for name, tc := range map[string]struct {
		upgrade *api.MajorUpgrade
		want    bool
	}{
		"no upgrade":                        {nil, true},
		"the replicas copy the new version": {&api.MajorUpgrade{Serves: true}, false},
		"the old data is kept":              {&api.MajorUpgrade{Serves: true, Done: true}, true},
	} {
		n.SetWorld(node.World{Major: tc.upgrade})
		if got := New(n, Deps{}).mayRefreshStatistics(); got != tc.want {
			t.Errorf("%s: may refresh is %t, want %t", name, got, tc.want)
		}
	}
}
