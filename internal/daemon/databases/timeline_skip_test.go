package databases

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"pgha/internal/base/wal"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/tests/kit/must"
)

func TestOnlyReplicaOnNewestTimelinePreparesSkip(t *testing.T) {
	view := func(newest, next int, rulesOf string) patroni.ClusterView {
		return patroni.ClusterView{
			SystemID: "1",
			Members:  []patroni.MemberKey{{Timeline: newest}},
			Config:   map[string]any{patroni.TimelineRulesKey: patroni.TimelineRules{System: rulesOf, Next: next}},
		}
	}
	replica := postgres.Probe{Streaming: true, Timeline: 2, PID: 40}
	for name, c := range map[string]struct {
		server postgres.Probe
		view   patroni.ClusterView
		want   timelineSkip
	}{
		"a skip is pending":              {replica, view(2, 7, "1"), timelineSkip{current: 2, next: 7, server: 40}},
		"the server does not stream":     {postgres.Probe{Timeline: 2, PID: 40}, view(2, 7, "1"), timelineSkip{}},
		"another node has been promoted": {replica, view(7, 7, "1"), timelineSkip{}},
		"the view is behind the server":  {replica, view(1, 7, "1"), timelineSkip{}},
		"the skip is over":               {replica, view(2, 2, "1"), timelineSkip{}},
		"the rules are another system's": {replica, view(2, 7, "0"), timelineSkip{}},
	} {
		if got := timelineSkipFor(c.server, c.view); got != c.want {
			t.Errorf("%s: the skip is %+v, want %+v", name, got, c.want)
		}
	}
}

func TestPreparedTimelineSkipLeavesGap(t *testing.T) {
	const realHistory = "1\t0/3000000\tno recovery target specified\n"
	for name, c := range map[string]struct {
		skip timelineSkip
		want map[string]string
	}{
		"no streaming":   {timelineSkip{}, map[string]string{}},
		"a skip is over": {timelineSkip{current: 7, next: 7}, map[string]string{}},
		"a skip is pending": {
			timelineSkip{current: 2, next: 7},
			map[string]string{"00000004.history": wal.HistoryPlaceholder, "00000006.history": wal.HistoryPlaceholder},
		},
	} {
		dir := t.TempDir()
		c.want["00000005.history"] = realHistory
		must.Succeed(t, os.WriteFile(filepath.Join(dir, "00000005.history"), []byte(realHistory), 0o600))
		must.Succeed(t, c.skip.prepare(dir, os.Getuid(), os.Getgid()))
		entries, err := os.ReadDir(dir)
		must.Succeed(t, err)
		got := map[string]string{}
		for _, entry := range entries {
			text, err := os.ReadFile(filepath.Join(dir, entry.Name()))
			must.Succeed(t, err)
			got[entry.Name()] = string(text)
		}
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: the files are %q, want %q", name, got, c.want)
		}
	}
}
