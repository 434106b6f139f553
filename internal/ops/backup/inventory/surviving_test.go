package inventory

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
)

func TestStatusShowsWindowAfterLossOfNode(t *testing.T) {
	start := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	later := start.Add(48 * time.Hour)
	repo := func(from, limit time.Time) api.Backups {
		return api.Backups{On: true, Disks: []string{"n1", "n2"}, From: from, Limit: limit, LastFull: &api.Backup{}}
	}
	for want, other := range map[string]api.Backups{
		"n1 and n2": repo(start.Add(time.Minute), time.Time{}),
		"is lost, possibly only from " + api.TargetTime(later):                         repo(later, time.Time{}),
		"possibly only from " + api.TargetTime(start) + " to " + api.TargetTime(later): repo(start, later),
		"possibly to no time (pgha backup list)":                                       {On: true},
	} {
		merged := MergeStatus([]api.Backups{repo(start, time.Time{}), other})
		if line := merged.Lines(later)[0]; !strings.HasSuffix(line, want) || !merged.From.Equal(start) {
			t.Errorf("got %q, want it to end in %q", line, want)
		}
	}
}
