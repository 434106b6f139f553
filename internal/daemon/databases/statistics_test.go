package databases

import (
	"testing"
	"time"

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
