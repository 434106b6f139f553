package databases

import (
	"slices"
	"testing"
	"time"

	"pgha/internal/pg/postgres"
)

func TestDecideRecoveryPoint(t *testing.T) {
	sample := func(timeline int, lsn uint64) flushSample {
		return flushSample{SystemID: "7", Timeline: timeline, LSN: lsn}
	}
	at := func(timeline int, lsn uint64) postgres.Probe {
		return postgres.Probe{Kind: postgres.Recovery, Streaming: true, Timeline: timeline, ReceivedLSN: lsn}
	}
	samples := []flushSample{sample(1, 100), sample(1, 200), sample(1, 200), sample(2, 300)}
	for _, c := range []struct {
		name, systemID  string
		previous, probe postgres.Probe
		want            int
	}{
		{"behind all samples", "7", at(1, 99), at(1, 99), -1},
		{"lagging", "7", at(1, 99), at(1, 199), 0},
		{"idle database", "7", at(1, 200), at(1, 200), 2},
		{"beyond the fork on the old timeline", "7", at(1, 900), at(1, 900), 2},
		{"timeline changes during the probe", "7", at(1, 900), at(2, 900), -1},
		{"new timeline", "7", at(2, 250), at(2, 300), 3},
		{"unrelated timeline", "7", at(3, 900), at(3, 900), -1},
		{"not streaming", "7", at(2, 900), postgres.Probe{Timeline: 2, ReceivedLSN: 900}, -1},
		{"another database system", "8", at(2, 900), at(2, 900), -1},
	} {
		if got := decideRecoveryPoint(samples, c.systemID, c.previous, c.probe); got != c.want {
			t.Errorf("%s: sample %d, want %d", c.name, got, c.want)
		}
	}
	if samples[0].isIn(t.TempDir(), at(1, 900)) {
		t.Error("an empty data directory has a recovery point")
	}
}

func TestFlushSamplesAreBounded(t *testing.T) {
	var samples []flushSample
	for lsn := range uint64(5 * maxFlushSamples) {
		samples = appendSample(samples, flushSample{LSN: lsn})
	}
	sorted := slices.IsSortedFunc(samples, func(a, b flushSample) int { return int(a.LSN) - int(b.LSN) })
	if len(samples) > maxFlushSamples || samples[0].LSN != 0 || !sorted {
		t.Errorf("%d samples from %d, sorted: %v", len(samples), samples[0].LSN, sorted)
	}
}

func TestRedate(t *testing.T) {
	at := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		now     time.Time
		elapsed time.Duration
		want    time.Time
	}{
		"no step":                  {at.Add(time.Minute), time.Minute, at},
		"step back":                {at.Add(time.Minute - time.Hour), time.Minute, at.Add(-time.Hour)},
		"step forward, or a pause": {at.Add(time.Hour), time.Minute, at},
		"saved with a future date": {at.Add(-time.Hour), -time.Hour, time.Time{}},
	} {
		if got := redate(at, c.now, c.elapsed); !got.Equal(c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
