package workload

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/pg/activity"
)

func TestCrashHistory(t *testing.T) {
	var h crashHistory
	start := time.Now()
	for _, step := range []struct {
		minute          time.Duration
		oomKills, count string
		killed, isOOM   bool
		findings        int
	}{
		{0, "7", "crash 1 ", true, false, 0},
		{1, "8", "crash 2 ", true, true, 0},
		{2, "8", "crash 3 ", true, false, 1},
		{3, "9", "crash 4 ", false, false, 1},
		{62, "9", "crash 2 ", true, false, 0},
	} {
		h.advance(start.Add(step.minute*time.Minute), step.oomKills)
		event := h.add(crash{postmaster: 10, killed: step.killed})
		if !strings.Contains(event, step.count) || strings.Contains(event, "OOM") != step.isOOM || len(h.findings(10)) != step.findings {
			t.Errorf("%+v: %s, %v", step, event, h.findings(10))
		}
		if found := h.findings(11); found != nil {
			t.Errorf("after a restart: %v", found)
		}
	}
}

// Each character is one run with new sessions: q has a quick blocker, s a slow one, and m a slow one with a momentary wait.
// ! marks a finding.
func TestAgeOfLockQueue(t *testing.T) {
	noSlot := func(context.Context, func(*pgx.Conn) error) error { return errors.New("too many clients") }
	for runs, want := range map[string]string{
		"ssssssssq": "......!!.",
		"qqqqqqqqq": ".........",
		"sssqqssss": "......!!!",
		"sssqqqsss": ".........",
		"mqmqmqmqm": ".........",
		"mmmmmmmmm": "......!!!",
	} {
		check, now, got := &sessionCheck{server: server{read: noSlot}}, time.Now(), ""
		check.local.Timeout = visitTimeout
		for i, run := range runs {
			sessions := []activity.Session{
				{PID: 100 + i, Database: "app", Blocks: 1, Seconds: map[rune]float64{'s': 12, 'm': 12, 'q': 0.1}[run]},
				{PID: 200 + i, Type: "client backend", Depth: 1, LockWaitSeconds: map[rune]float64{'s': 2}[run]},
			}
			got += []string{".", "!"}[len(check.findQueues(t.Context(), sessions, now))]
			now = now.Add(sessionInterval)
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", runs, got, want)
		}
	}
}

func TestHarmfulHolders(t *testing.T) {
	for _, c := range []struct {
		kind string
		age  int64
		held time.Duration
		want bool
	}{
		{kindSession, 1e6, 59 * time.Minute, false}, {kindSession, 1e6, time.Hour, true},
		{kindReader, 2e8, 0, false}, {kindReader, 2e8, time.Minute, true},
		{kindSlot, 5, 9 * time.Hour, false}, {kindPrepared, 5, time.Hour, true}, {kindPrepared, 1e6, time.Minute, false},
		{kindReplica, 2e8, time.Hour, false}, {"", 3e8, time.Hour, false}, {kindTemporary, 3e8, 0, true},
		{kindTemporary, 2e9, 0, false},
	} {
		if got := (holder{Kind: c.kind, Age: c.age}).isHarmful(c.held, 15e7); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestMemberThresholds(t *testing.T) {
	for segments, want := range map[int]api.Severity{45_000: "", 50_000: api.SeverityWarning, 70_000: api.SeverityCritical} {
		var got api.Severity
		for _, c := range (vacuumState{MemberSegments: segments}).memberFindings() {
			got = c.Severity
		}
		if got != want {
			t.Errorf("%d segments: got %q, want %q", segments, got, want)
		}
	}
}
