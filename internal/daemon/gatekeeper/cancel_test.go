package gatekeeper

import (
	"testing"
	"time"

	"pgha/internal/pg/postgres"
)

// primaryAt is a primary with 1,000 bytes of WAL, of which its standby has confirmed a part; 0 means no connected standby.
func primaryAt(at time.Duration, confirmed int64, waiting int) postgres.Probe {
	p := postgres.Probe{At: at, Kind: postgres.Primary, PID: 7, StandbyNames: "n2", WriteLSN: 1000, FlushLSN: 1000, SyncWaiting: waiting}
	p.Replicas = []postgres.Replica{{Name: "subscriber", SyncState: "async"}}
	if confirmed > 0 {
		p.Replicas = append(p.Replicas, postgres.Replica{Name: "n2", SyncState: "sync", LagBytes: 1000 - confirmed})
	}
	return p
}

func TestDecideReply(t *testing.T) {
	const seen, later = time.Second, time.Second + disconnectDelay
	commit := unconfirmedCommit{postmaster: 7, lsn: 900, confirmed: 500, seen: seen}
	for name, c := range map[string]struct {
		probe postgres.Probe
		want  replyAction
	}{
		"still waiting":                   {primaryAt(seen, 500, 1), replyWithhold},
		"only a subscriber has the WAL":   {primaryAt(seen, 0, 1), replyWithhold},
		"the wait has only just ended":    {primaryAt(later-1, 500, 0), replyWithhold},
		"cancelled":                       {primaryAt(later, 500, 0), replyDiscard},
		"cancelled, standby disconnected": {primaryAt(later, 0, 0), replyDiscard},
		"the standby is catching up":      {primaryAt(later, 899, 0), replyWithhold},
		"confirmed":                       {primaryAt(later, 900, 0), replyRelease},
		"the primary continues alone":     {postgres.Probe{At: later, Kind: postgres.Primary, PID: 7}, replyRelease},
		"incomplete probe":                {postgres.Probe{At: later, Kind: postgres.Primary, PID: 7, Err: "timeout"}, replyWithhold},
		"PostgreSQL hangs":                {postgres.Probe{At: later, Kind: postgres.Hung, PID: 7}, replyWithhold},
		"PostgreSQL has stopped":          {postgres.Probe{At: seen, Kind: postgres.Gone}, replyDiscard},
		"PostgreSQL was restarted":        {postgres.Probe{At: seen, Kind: postgres.Primary, PID: 8}, replyDiscard},
	} {
		if got := decideReply(commit, c.probe); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestStallTimer(t *testing.T) {
	var timer stallTimer
	for i, step := range []struct {
		name      string
		confirmed int64
		waiting   int
		want      time.Duration
	}{
		{"lag without commits", 100, 0, 0},
		{"still no commit", 100, 0, 0},
		{"a commit waits", 100, 1, 0},
		{"the standby makes progress", 200, 1, 0},
		{"no progress", 200, 1, 1},
		{"the commit was cancelled", 200, 0, 2},
		{"the standby disconnects", 0, 1, 3},
		{"the standby has caught up", 1000, 0, 0},
		{"idle", 1000, 0, 0},
	} {
		if got := timer.observe(primaryAt(time.Duration(i+1), step.confirmed, step.waiting)); got != step.want {
			t.Errorf("%s: stalled for %s, want %s", step.name, got, step.want)
		}
	}
}
