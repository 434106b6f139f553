package sessions

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/pg/activity"
)

func TestSummarizeThousandsOfSessions(t *testing.T) {
	busy := activity.Session{PID: 3, Type: "client backend", State: "active", Query: strings.Repeat("<", 1024)}
	all := slices.Concat([]activity.Session{{PID: 1, Internal: true, Blocks: 1}, {PID: 2, Internal: true}},
		slices.Repeat([]activity.Session{busy}, 3000), []activity.Session{{PID: 4}})
	got := summarize(all, api.TopRequest{})
	encoded, err := json.Marshal(got)
	if err != nil || len(encoded) > 4<<20 || got.Active != 3000 || len(got.Sessions)+got.Omitted != 3002 || got.Sessions[0].PID != 1 {
		t.Errorf("%d bytes, %d active, %d listed, %d omitted, %v", len(encoded), got.Active, len(got.Sessions), got.Omitted, err)
	}
	if got := summarize(all, api.TopRequest{PID: 4}); len(got.Sessions) != 1 {
		t.Errorf("a request for the last session returned %v", got.Sessions)
	}
}
