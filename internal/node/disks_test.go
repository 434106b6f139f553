package node

import (
	"testing"
	"time"

	"pgha/api"
)

func TestLastDiskFailure(t *testing.T) {
	p := newTestPeers()
	first, second := time.Unix(2000, 0), time.Unix(1000, 0) // a boot may set the clock back
	p.recordDiskNotice("n2", diskNotice{Started: first, Message: "/data is read-only"})
	for _, step := range []struct {
		name   string
		report api.Report
		want   int
	}{
		{"a late report of the daemon that has exited", api.Report{Started: first}, 1},
		{"a new daemon with another problem", api.Report{Started: second, Conditions: api.Conditions{{Code: api.CodeDiskLow}}}, 0},
		{"a failure without a notice", api.Report{Started: second, Conditions: api.Conditions{{Code: api.CodeDiskFailed}}}, 1},
	} {
		p.RecordReports(map[string]api.Report{"n2": step.report})
		if got := p.LastDiskFailure("n2"); len(got) != step.want {
			t.Errorf("after %s: got %v, want %d conditions", step.name, got, step.want)
		}
	}
}
