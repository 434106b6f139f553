package node

import (
	"testing"
	"time"

	"pgha/api"
)

// In a switchover the old primary reports again, without its archive position, before the new one is promoted.
func TestArchivedSurvivesDemotion(t *testing.T) {
	const last = "000000010000000000000008"
	for age, want := range map[time.Duration]string{time.Second: last, time.Hour: ""} {
		p := newTestPeers()
		primary := api.Report{At: time.Now().Add(-age)}
		primary.Postgres.Archive = &api.ArchiveReport{Last: last}
		p.RecordReports(map[string]api.Report{"n1": primary})
		p.RecordReports(map[string]api.Report{"n1": {At: time.Now()}})
		if got := p.LastArchivedWAL(); got != want {
			t.Errorf("after %s: got %q, want %q", age, got, want)
		}
	}
}
