package engine

import (
	"errors"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/restoretest"
)

// the host may have no time zone database

func TestWorthTrying(t *testing.T) {
	on := func(timeline uint32, day int64) selection.Candidate {
		return selection.Candidate{Backup: pgbackrest.Backup{Stop: time.Unix(day*86400, 0)}, History: selection.History{Timeline: timeline}}
	}
	older, failed, newer, otherTimeline := on(1, 1), on(1, 2), on(1, 3), on(2, 2)
	cause := errors.New("cause")
	for name, tc := range map[string]struct {
		err  error
		to   target.Target
		want [3]bool // older, newer, other timeline
	}{
		"a missing file":        {err: damagedBackupError{cause}, want: [3]bool{true, true, false}},
		"a full disk":           {err: damagedBackupError{&pgbackrest.Error{Output: "No space left on device"}}},
		"a missing library":     {err: cause},
		"unreadable WAL":        {err: walFetchError{error: cause}, want: [3]bool{false, true, false}},
		"a younger tablespace":  {err: LateTablespaceError{cause}, want: [3]bool{false, true, false}},
		"a time after the WAL":  {err: TargetNotReachedError{}, want: [3]bool{false, false, true}},
		"an older named target": {err: TargetNotReachedError{}, to: target.Target{Point: "p"}, want: [3]bool{true, false, true}},
	} {
		for i, next := range []selection.Candidate{older, newer, otherTimeline} {
			if got := isWorthTrying(next, failed, tc.to, tc.err); got != tc.want[i] {
				t.Errorf("%s: candidate %d: got %v", name, i, got)
			}
		}
	}
}

func TestDecideReached(t *testing.T) {
	now := time.Now()
	point, past := selection.Plan{To: target.Target{Point: "p"}, PointTime: now}, selection.Plan{To: target.Target{At: now}}
	for name, tc := range map[string]struct {
		plan            selection.Plan
		end             recoveryEnd
		refused, warned bool
	}{
		"latest":                     {end: recoveryEnd{position: 100}},
		"latest, ended early":        {end: recoveryEnd{position: 99}, refused: true},
		"the point":                  {plan: point, end: recoveryEnd{point: now}},
		"an older point of the name": {plan: point, end: recoveryEnd{point: now.Add(-time.Hour)}, refused: true},
		"a time":                     {plan: past, end: recoveryEnd{lastCommit: now.Add(-time.Minute)}},
		"a time without heartbeats":  {plan: past, end: recoveryEnd{lastCommit: now.Add(-time.Hour)}, warned: true},
	} {
		if warning, err := decideReached(tc.plan, selection.Candidate{WALEnd: 100}, tc.end); (err != nil) != tc.refused ||
			(warning != "") != tc.warned {
			t.Errorf("%s: %q, %v", name, warning, err)
		}
	}
}

func TestAdviseEarlierTime(t *testing.T) {
	c := selection.Candidate{Archived: map[wal.Segment]time.Time{}}
	for file := range uint32(5) {
		c.Archived[wal.Segment{Timeline: 1, File: file}] = time.Unix(int64(file), 0)
	}
	err := adviseEarlierTime(c, exitErrorFromLog(`FATAL:  could not restore file "000000010000000000000003" from archive`))
	if !strings.Contains(err.Error(), "archived at 1970-01-01 00:00:02+00") {
		t.Error(err)
	}
}

func TestRefuseNotReached(t *testing.T) {
	for _, tc := range []struct {
		to     target.Target
		newest time.Time
		want   string
	}{
		{target.Target{At: restoretest.Date(t, "2026-12-21 12:00:00+00")}, restoretest.Date(t, "2026-12-21 10:41:22.5+00"),
			"the newest time is 2026-12-21 10:41:22+00; for the newest state: --to latest"},
		{target.Target{At: restoretest.Date(t, "2026-12-21 12:00:00+00")}, restoretest.Date(t, "2026-12-21 10:41:22+00"),
			"the newest time is 2026-12-21 10:41:21+00"},
		{target.Target{At: restoretest.Date(t, "2026-12-21 12:00:00+00")}, time.Time{}, "nothing was committed between the backup and 2026-12-21 12:00:00+00"},
		{target.Target{Point: "p"}, restoretest.Date(t, "2026-12-21 10:41:22+00"), `there is no restore point "p"`},
	} {
		if err := refuseNotReached(tc.to, TargetNotReachedError{tc.newest}); !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.to, err, tc.want)
		}
	}
}
