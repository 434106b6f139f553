package api

import (
	"testing"
	"time"
)

func TestUpdatesConditions(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		run           UpdateRun
		problem, note Code
	}{
		{UpdateRun{}, "", ""},
		{UpdateRun{State: UpdateRunning, Nodes: []string{"n1"}, Changed: now}, "", CodeRollingMaintenance},
		{UpdateRun{State: UpdateRunning, Nodes: []string{"n1"}, Changed: now.Add(-2 * time.Hour)}, CodeUpdatesFailed, ""},
		{UpdateRun{State: UpdateFailed}, CodeUpdatesFailed, ""},
		{UpdateRun{State: UpdateFailed, Acknowledged: true}, "", ""},
		{UpdateRun{State: UpdateIncomplete}, "", CodeUpdatesIncomplete},
	} {
		problems, notes := Updates{Run: c.run}.Conditions(now)
		if append(problems, Condition{})[0].Code != c.problem || append(notes, Condition{})[0].Code != c.note {
			t.Errorf("%+v: problems %v and notes %v, want %q and %q", c.run, problems, notes, c.problem, c.note)
		}
	}
}

func TestNextWindowFollowsTheLatestRun(t *testing.T) {
	start := time.Date(2026, 1, 4, 2, 0, 0, 0, time.UTC)
	u := NewUpdates("sun 03:00-05:00 Europe/Berlin", UpdateRun{Window: start}, start.Add(time.Hour))
	if got, want := u.String(), "next window Sun 2026-01-11 03:00+01:00"; got != want {
		t.Errorf("the line is %q, want %q", got, want)
	}
}
