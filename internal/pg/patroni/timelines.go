package patroni

import (
	"encoding/json"
	"fmt"
	"maps"
)

// TimelineRulesKey is the place of [TimelineRules] in the dynamic configuration. Patroni itself ignores it.
const TimelineRulesKey = "pgha_timelines"

// UnrecordedPromotions is the number of promotions that a lost node may have made without recording them in etcd.
const UnrecordedPromotions = 10

// TimelineRules tell the launcher about promotions that other nodes may not have followed.
type TimelineRules struct {
	// System is the system identifier to which the rules apply: a major upgrade starts at timeline 1 again.
	System string `json:"system"`
	// Next is the lowest timeline that a promotion may take.
	Next int `json:"next"`
	// KeepBelow forbids the rewind of lower timelines: they may have the only copy of acknowledged commits.
	KeepBelow int `json:"keep_below"`
}

// TimelineRules returns the rules for the cluster's present database.
func (v ClusterView) TimelineRules() TimelineRules {
	stored, isStored := v.Config[TimelineRulesKey]
	if !isStored {
		return TimelineRules{System: v.SystemID}
	}
	var rules TimelineRules
	text, err := json.Marshal(stored)
	if err != nil || json.Unmarshal(text, &rules) != nil || rules.System != v.SystemID {
		return TimelineRules{System: v.SystemID}
	}
	return rules
}

// NewestTimeline returns the highest timeline in the history and in the members' keys.
func (v ClusterView) NewestTimeline() int {
	newest := 1
	for _, ended := range v.History {
		newest = max(newest, ended.Timeline+1)
	}
	for _, m := range v.Members {
		newest = max(newest, m.Timeline)
	}
	return newest
}

// SkipTimelines returns a value for the config key that puts the next promotion distance timelines above seen and above
// all in the view. lossy says that this promotion may lose acknowledged commits.
func (v ClusterView) SkipTimelines(seen, distance int, lossy bool) (string, error) {
	rules := v.TimelineRules()
	rules.Next = max(seen, rules.Next, v.NewestTimeline()) + distance
	if lossy {
		rules.KeepBelow = rules.Next
	}
	config := map[string]any{}
	maps.Copy(config, v.Config)
	config[TimelineRulesKey] = rules
	text, err := json.Marshal(config)
	if err != nil {
		return "", fmt.Errorf("encode dynamic configuration: %w", err)
	}
	return string(text), nil
}

// KeepAsyncTimelines completes a patch that turns synchronous mode on: a primary that was lost before may still return.
func (v ClusterView) KeepAsyncTimelines(patch map[string]any) map[string]any {
	if on, _ := patch["synchronous_mode"].(bool); on && v.NewestTimeline() > 1 {
		rules := v.TimelineRules()
		rules.KeepBelow = max(rules.KeepBelow, v.NewestTimeline())
		patch[TimelineRulesKey] = rules
	}
	return patch
}
