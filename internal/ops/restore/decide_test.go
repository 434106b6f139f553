package restore

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestDecideHost(t *testing.T) {
	at := target{at: date(t, "2026-12-21 14:02:59+00")}
	healthy, off := node.Result[SideStatus]{}, node.Result[SideStatus]{Err: cluster.Errorf(cluster.CodeConflict, "backups are off")}
	unreachable := node.Result[SideStatus]{Err: errors.New("no route")}
	withSide := func(to target) node.Result[SideStatus] {
		return node.Result[SideStatus]{Value: SideStatus{Beside: &api.Beside{Node: "n2", To: to.String()}}}
	}
	for _, tc := range []struct {
		name     string
		to       target
		leader   string
		n1, n2   node.Result[SideStatus]
		want     string
		existing bool
		err      string
	}{
		{name: "the replica's", to: at, leader: "n1", n1: healthy, n2: healthy, want: "n2"},
		{name: "whoever is first without a primary", to: at, n1: healthy, n2: healthy, want: "n1"},
		{name: "the primary's if the replica's cannot", to: at, leader: "n1", n1: healthy, n2: unreachable, want: "n1"},
		{name: "nobody: why the replica's cannot", to: at, leader: "n1", n1: off, n2: unreachable, err: "n2: no route"},
		{name: "off", to: at, leader: "n2", n1: off, n2: off, err: "backups are off"},
		{name: "it is there", to: at, leader: "n1", n1: healthy, n2: withSide(at), want: "n2", existing: true},
		{name: "it is there, on what is the primary by now", to: at, leader: "n2",
			n1: healthy, n2: withSide(at), want: "n2", existing: true},
		{name: "another one is there", to: at, leader: "n2", n1: healthy, n2: withSide(target{point: "p"}),
			err: "n2 already has a restored copy as of point:p"},
		{name: "what was the newest state", leader: "n1", n1: healthy, n2: withSide(target{}),
			err: "n2 already has a restored copy as of latest"},
	} {
		name, existing, err := decideHost(hostSurvey{to: tc.to, leader: tc.leader, dataNodes: []string{"n1", "n2"},
			statuses: map[string]node.Result[SideStatus]{"n1": tc.n1, "n2": tc.n2}})
		if tc.err != "" && (err == nil || !strings.Contains(err.Error(), tc.err)) || tc.err == "" && err != nil ||
			name != tc.want || (existing != nil) != tc.existing {
			t.Errorf("%s: %q, %v, %v", tc.name, name, existing, err)
		}
	}
}

func TestDecideChecker(t *testing.T) {
	healthy, full := node.Result[SideStatus]{}, node.Result[SideStatus]{Err: cluster.Errorf(cluster.CodeConflict, "no room")}
	unreachable := node.Result[SideStatus]{Err: errors.New("no route")}
	for _, tc := range []struct {
		name   string
		n1, n2 node.Result[SideStatus] // n1 is the primary
		want   string
	}{
		{"the replica's", healthy, healthy, "n2"},
		{"the primary's has room", healthy, full, "n1"},
		{"none has: the replica's compares checksums", full, full, "n2"},
		{"the replica's is away, and the primary's has no room", full, unreachable, "n1"},
		{"all are away", unreachable, unreachable, ""},
	} {
		name, err := decideChecker(hostSurvey{leader: "n1", dataNodes: []string{"n1", "n2"},
			statuses: map[string]node.Result[SideStatus]{"n1": tc.n1, "n2": tc.n2}})
		if name != tc.want || (err != nil) != (tc.want == "") {
			t.Errorf("%s: %q, %v", tc.name, name, err)
		}
	}
}

func TestDecideFresh(t *testing.T) {
	now := date(t, "2026-12-21 04:10:00+00")
	for _, tc := range []struct {
		newest time.Time
		want   string
	}{
		{now.Add(-time.Minute), ""},
		{now.Add(time.Second), ""}, // clock skew
		{now.Add(-6 * time.Minute), "ends at 2026-12-21 04:04:00+00: later commits are not in the repository"},
		{time.Time{}, "has no heartbeat"},
	} {
		if err := decideFresh(now, tc.newest); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("the newest heartbeat is of %s: %v, want %q", tc.newest, err, tc.want)
		}
	}
}

func TestDecideCheckDue(t *testing.T) {
	now := date(t, "2026-12-21 04:10:00+00")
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
		{"a week has passed", checkHistory{firstFull: ago(30 * day), last: checkedAgo(7*day, "")}, true},
		{"something was wrong today", checkHistory{firstFull: ago(30 * day), last: checkedAgo(time.Hour, "damaged")}, false},
		{"something was wrong yesterday", checkHistory{firstFull: ago(30 * day), last: checkedAgo(day, "damaged")}, true},
	} {
		if got := decideCheckDue(tc.checkHistory, now); got != tc.want {
			t.Errorf("%s: due %v, want %v", tc.name, got, tc.want)
		}
	}
}
