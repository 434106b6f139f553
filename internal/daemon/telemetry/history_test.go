package telemetry

import (
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/pg/postgres"
)

func TestHistoryKeepsAnHour(t *testing.T) {
	n := New(nil)
	if len(n.samples()) != 0 {
		t.Error("there is a history before the first sample")
	}
	for i := range maxSamples + 3 {
		n.history.add(measurement{Sample: api.Sample{Active: i}})
	}
	got := n.samples()
	if len(got) != maxSamples || got[0].Active != 3 || got[len(got)-1].Active != maxSamples+2 {
		t.Errorf("%d samples from %d to %d", len(got), got[0].Active, got[len(got)-1].Active)
	}
}

func TestCommitRate(t *testing.T) {
	at := func(seconds int, commits uint64) postgres.Stats {
		return postgres.Stats{At: time.Unix(int64(seconds), 0), Commits: commits}
	}
	for _, c := range []struct {
		name     string
		from, to postgres.Stats
		want     float64
	}{
		{"first sample", postgres.Stats{}, at(5, 10), -1},
		{"none", at(5, 10), at(10, 10), 0},
		{"some", at(5, 10), at(10, 60), 10},
		{"reset meanwhile", at(5, 10), at(10, 3), -1},
		{"same moment", at(5, 10), at(5, 10), -1},
	} {
		if got := commitRate(c.from, c.to); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestSampleLag(t *testing.T) {
	for _, c := range []struct {
		name     string
		replicas []postgres.Replica
		want     int64
	}{
		{"no replica", nil, -1},
		{"a backup is none", []postgres.Replica{{State: "backup", LagBytes: 7}}, -1},
		{"with a replay backlog", []postgres.Replica{{Name: "n3", State: "streaming", LagBytes: 3}}, 23},
		{"the slowest", []postgres.Replica{{State: "streaming", LagBytes: 3}, {State: "catchup", LagBytes: 9}}, 9},
	} {
		if got := maxReplicaLag(c.replicas, map[string]api.Report{"n3": {Postgres: api.PostgresReport{Unreplayed: 20}}}); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
	report := func(role string, lsn uint64) api.Report {
		return api.Report{Postgres: api.PostgresReport{Role: role, LSN: lsn}}
	}
	for _, c := range []struct {
		name     string
		received uint64
		reports  map[string]api.Report
		want     int64
	}{
		{"no primary answers", 100, map[string]api.Report{"n2": report(api.Replica, 200)}, -1},
		{"behind", 100, map[string]api.Report{"n1": report(api.Primary, 150), "w": {}}, 50},
		{"the report is older than what came since", 100, map[string]api.Report{"n1": report(api.Primary, 90)}, 0},
		{"own position unknown", 0, map[string]api.Report{"n1": report(api.Primary, 90)}, -1},
	} {
		if got := receiveLag(c.received, c.reports); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}

func TestSampleRenewalLatency(t *testing.T) {
	s := measurement{Sample: api.Sample{BeatMS: -1}}
	if s.setRenewalLatency(gate.Status{Beat: time.Second}); s.BeatMS != -1 {
		t.Errorf("a node that does not own the gate beats in %v ms", s.BeatMS)
	}
	if s.setRenewalLatency(gate.Status{Self: true, Beat: 1500 * time.Microsecond}); s.BeatMS != 1.5 {
		t.Errorf("the owner beats in %v ms, want 1.5", s.BeatMS)
	}
}
