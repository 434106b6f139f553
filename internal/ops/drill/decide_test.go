package drill

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/gate"
)

func TestDecideFailures(t *testing.T) {
	type report = api.DrillReport
	for name, c := range map[string]struct {
		change func(*report)
		want   string
	}{
		"passed":                 {func(*report) {}, ""},
		"one lost commit":        {func(r *report) { r.Lost = new(1) }, "1 of 100"},
		"loss with async":        {func(r *report) { r.Lost, r.Replication = new(7), "async" }, "7 of 100"},
		"loss unknown":           {func(r *report) { r.Lost = nil }, "could not be checked"},
		"no commits":             {func(r *report) { r.Acknowledged = 0 }, "could not be checked"},
		"no promotion":           {func(r *report) { r.NewPrimary = "" }, "No other node"},
		"two primaries":          {func(r *report) { *r.FencingMargin = -1 }, "still answered"},
		"two primaries, watched": {func(r *report) { *r.FencingMargin, r.Fault = 0, api.DrillWatch }, "still answered"},
		"fencing unknown":        {func(r *report) { r.FencingMargin = nil }, "not measured"},
		"power cut":              {func(r *report) { r.FencingMargin, r.Fault = nil, api.DrillWatch }, ""},
		"application hangs":      {func(r *report) { r.Application.Resumed = false }, "did not write again"},
		"application unknown":    {func(r *report) { r.Application = nil }, ""},
		"no redundancy":          {func(r *report) { r.RedundantAfter = nil }, "Redundancy"},
	} {
		r := report{Fault: api.DrillIsolate, OldPrimary: "n1", NewPrimary: "n2", Acknowledged: 100,
			Lost: new(0), FencingMargin: new(time.Second), RedundantAfter: new(time.Minute),
			Application: &api.DrillApplication{Resumed: true}}
		c.change(&r)
		if got := strings.Join(decideFailures(r), " "); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestDecideStart(t *testing.T) {
	for _, c := range []struct {
		status api.Status
		want   string
	}{
		{api.Status{SeenBy: "n2", Survives: true}, ""},
		{api.Status{SeenBy: "n1", Survives: true}, "run the drill on n2"},
		{api.Status{SeenBy: "witness", Survives: true}, "run the drill on n2"},
		{api.Status{SeenBy: "n2", Survives: true, Paused: true}, "paused"},
		{api.Status{SeenBy: "n2", Survives: true, Health: api.Degraded}, "degraded"},
		{api.Status{SeenBy: "n2"}, "needs a healthy cluster"},
	} {
		c.status.Members = []api.MemberStatus{{Name: "n1", Postgres: api.Primary}, {Name: "n2", Postgres: api.Replica}, {Name: "witness"}}
		if err := decideStart(c.status); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v, want %q", c.status, err, c.want)
		}
	}
}

func TestLongestGap(t *testing.T) {
	answers := []answer{{received: time.Unix(1, 0)}, {received: time.Unix(2, 0)}, {received: time.Unix(5, 0)}}
	for _, c := range []struct{ end, gap, start int64 }{{6, 3, 2}, {15, 10, 5}} {
		if gap, start := longestGap(answers, time.Unix(c.end, 0)); int64(gap.Seconds()) != c.gap || start.Unix() != c.start {
			t.Errorf("%+v: got %s from %d", c, gap, start.Unix())
		}
	}
}

func TestFindOwnFailover(t *testing.T) {
	records := []gate.Failover{{Epoch: 7, From: "n1"}, {Epoch: 6, From: "n2"}, {Epoch: 5, From: "n1"}, {Epoch: 3, From: "n1"}}
	for before, want := range map[uint64]uint64{3: 5, 4: 5, 5: 0, 6: 7, 7: 0} {
		if f, found := findOwnFailover(records, before, "n1"); found != (want != 0) || found && f.Epoch != want {
			t.Errorf("after epoch %d: got epoch %d (%t), want %d", before, f.Epoch, found, want)
		}
	}
}
