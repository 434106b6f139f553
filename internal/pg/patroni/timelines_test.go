package patroni

import (
	"encoding/json"
	"testing"
)

func TestSkipTimelines(t *testing.T) {
	for _, c := range []struct {
		name         string
		seen         int
		lossy        bool
		before, want TimelineRules
	}{
		{"above the history", 1, false, TimelineRules{}, TimelineRules{"7", 13, 0}},
		{"above the candidate, with loss", 5, true, TimelineRules{}, TimelineRules{"7", 15, 15}},
		{"above an unrecorded forced promotion", 1, false, TimelineRules{"7", 13, 13}, TimelineRules{"7", 23, 13}},
		{"after a major upgrade", 1, false, TimelineRules{"6", 50, 50}, TimelineRules{"7", 13, 0}},
	} {
		v := ClusterView{SystemID: "7", History: []HistoryEntry{{Timeline: 2}},
			Config: map[string]any{"ttl": 20, TimelineRulesKey: c.before}}
		text, err := v.SkipTimelines(c.seen, 10, c.lossy)
		v.Config = nil
		if err != nil || json.Unmarshal([]byte(text), &v.Config) != nil || v.TimelineRules() != c.want || v.Config["ttl"] == nil {
			t.Errorf("%s: %s, %v; want %+v", c.name, text, err, c.want)
		}
	}
}

func TestKeepAsyncTimelines(t *testing.T) {
	v := ClusterView{SystemID: "7", History: []HistoryEntry{{Timeline: 2}}}
	for synchronous, want := range map[bool]any{true: TimelineRules{System: "7", KeepBelow: 3}, false: nil} {
		if got := v.KeepAsyncTimelines(map[string]any{"synchronous_mode": synchronous})[TimelineRulesKey]; got != want {
			t.Errorf("synchronous_mode=%v: %v, want %v", synchronous, got, want)
		}
	}
}
