package check

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
)

func TestDecideFresh(t *testing.T) {
	now := time.Date(2026, 12, 21, 4, 10, 0, 0, time.UTC)
	for _, tc := range []struct {
		newest time.Time
		want   string
	}{
		{now.Add(-time.Minute), ""},
		{now.Add(time.Second), ""}, // clock skew
		{now.Add(-6 * time.Minute), "ends at 2026-12-21 04:04:00+00: later commits are not in the repository"},
		{now.Add(time.Hour), ""}, // written during the restore
		{now.Add(2 * time.Hour), "in the future"},
		{time.Time{}, "has no heartbeat"},
	} {
		if err := decideFresh(now, tc.newest, time.Hour); (err == nil) != (tc.want == "") ||
			(err != nil && !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("the newest heartbeat is of %s: %v, want %q", tc.newest, err, tc.want)
		}
	}
}

func TestDamageLastsUntilIntactDataIsRead(t *testing.T) {
	var last *api.RestoreCheck
	for i, step := range []struct {
		result  api.RestoreCheck
		damaged bool
		whole   int64 // the step of the last success
	}{
		{api.RestoreCheck{}, false, 0},
		{api.RestoreCheck{Problem: "unreachable"}, false, 0},
		{api.RestoreCheck{Problem: "damaged", Damaged: true}, true, 0},
		{api.RestoreCheck{Problem: "unreachable"}, true, 0},
		{api.RestoreCheck{FilesOnly: "no space"}, true, 0},
		{api.RestoreCheck{}, false, 5},
		{api.RestoreCheck{FilesOnly: "no space"}, false, 6},
	} {
		step.result.Started = time.Unix(int64(i), 0)
		last = new(CarryOver(last, step.result))
		if last.Damaged != step.damaged || last.Whole().Unix() != step.whole {
			t.Errorf("step %d: %+v", i, last)
		}
	}
}

func TestDecideCheckDue(t *testing.T) {
	now := time.Date(2026, 12, 21, 4, 10, 0, 0, time.UTC)
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	checkedAgo := func(d time.Duration, problem string) *api.RestoreCheck {
		return &api.RestoreCheck{Started: ago(d), Problem: problem}
	}
	const day = 24 * time.Hour
	for _, tc := range []struct {
		name string
		checkHistory
		want bool
	}{
		{"no backup", checkHistory{}, false},
		{"the first backup is just there", checkHistory{firstFull: ago(time.Minute)}, false},
		{"the first one", checkHistory{firstFull: ago(2 * time.Hour)}, true},
		{"it was tried", checkHistory{firstFull: ago(30 * day), lastAttempt: ago(time.Hour)}, false},
		{"it was tried long ago", checkHistory{firstFull: ago(30 * day), lastAttempt: ago(4 * time.Hour)}, true},
		{"a week has not passed", checkHistory{firstFull: ago(30 * day), last: checkedAgo(6*day, "")}, false},
		{"the last check is dated in the future", checkHistory{firstFull: ago(30 * day), last: checkedAgo(-20*day, "")}, true},
		{"by a clock that is nearly right", checkHistory{firstFull: ago(30 * day), last: checkedAgo(-time.Second, "")}, false},
		{"the backup is dated in the future", checkHistory{firstFull: ago(-20 * day)}, true},
		{"a week has passed", checkHistory{firstFull: ago(30 * day), last: checkedAgo(7*day, "")}, true},
		{"something was wrong today", checkHistory{firstFull: ago(30 * day), last: checkedAgo(time.Hour, "damaged")}, false},
		{"something was wrong yesterday", checkHistory{firstFull: ago(30 * day), last: checkedAgo(day, "damaged")}, true},
	} {
		if got := decideCheckDue(tc.checkHistory, now); got != tc.want {
			t.Errorf("%s: due %v, want %v", tc.name, got, tc.want)
		}
	}
}
