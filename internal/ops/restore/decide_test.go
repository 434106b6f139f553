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
	fine, off := node.Answer[Look]{}, node.Answer[Look]{Err: cluster.Refusal(cluster.CodeConflict, "backups are off")}
	away := node.Answer[Look]{Err: errors.New("no route")}
	shows := func(to target) node.Answer[Look] {
		return node.Answer[Look]{Value: Look{Beside: &api.Beside{Node: "n2", To: to.String()}}}
	}
	for _, tc := range []struct {
		name   string
		to     target
		leader string
		n1, n2 node.Answer[Look]
		want   string
		there  bool
		err    string
	}{
		{name: "the replica's", to: at, leader: "n1", n1: fine, n2: fine, want: "n2"},
		{name: "whoever is first without a primary", to: at, n1: fine, n2: fine, want: "n1"},
		{name: "the primary's if the replica's cannot", to: at, leader: "n1", n1: fine, n2: away, want: "n1"},
		{name: "nobody: why the replica's cannot", to: at, leader: "n1", n1: off, n2: away, err: "n2: no route"},
		{name: "off", to: at, leader: "n2", n1: off, n2: off, err: "backups are off"},
		{name: "it is there", to: at, leader: "n1", n1: fine, n2: shows(at), want: "n2", there: true},
		{name: "it is there, on what is the primary by now", to: at, leader: "n2", n1: fine, n2: shows(at), want: "n2", there: true},
		{name: "another one is there", to: at, leader: "n2", n1: fine, n2: shows(target{point: "p"}), err: "n2 shows the state of point:p already"},
		{name: "what was the newest state", leader: "n1", n1: fine, n2: shows(target{}), err: "n2 shows the state of latest already"},
	} {
		name, there, err := decideHost(choice{to: tc.to, leader: tc.leader, order: []string{"n1", "n2"}, looks: map[string]node.Answer[Look]{"n1": tc.n1, "n2": tc.n2}})
		if tc.err != "" && (err == nil || !strings.Contains(err.Error(), tc.err)) || tc.err == "" && err != nil || name != tc.want || (there != nil) != tc.there {
			t.Errorf("%s: %q, %v, %v", tc.name, name, there, err)
		}
	}
}

func TestDecideChecker(t *testing.T) {
	fine, full := node.Answer[Look]{}, node.Answer[Look]{Err: cluster.Refusal(cluster.CodeConflict, "no room")}
	away := node.Answer[Look]{Err: errors.New("no route")}
	for _, tc := range []struct {
		name   string
		n1, n2 node.Answer[Look] // n1 is the primary
		want   string
	}{
		{"the replica's", fine, fine, "n2"},
		{"the primary's has room", fine, full, "n1"},
		{"none has: the replica's compares checksums", full, full, "n2"},
		{"the replica's is away, and the primary's has no room", full, away, "n1"},
		{"all are away", away, away, ""},
	} {
		name, err := decideChecker(choice{leader: "n1", order: []string{"n1", "n2"}, looks: map[string]node.Answer[Look]{"n1": tc.n1, "n2": tc.n2}})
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
		{now.Add(time.Second), ""}, // the primary's clock
		{now.Add(-6 * time.Minute), "ends at 2026-12-21 04:04:00+00: what was committed later is not in the store"},
		{time.Time{}, "has no heartbeat"},
	} {
		if err := decideFresh(now, tc.newest); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("the newest heartbeat is of %s: %v, want %q", tc.newest, err, tc.want)
		}
	}
}

func TestDecideCheck(t *testing.T) {
	now := date(t, "2026-12-21 04:10:00+00")
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	made := func(d time.Duration, problem string) *api.RestoreCheck {
		return &api.RestoreCheck{Started: ago(d), Problem: problem}
	}
	const day = 24 * time.Hour
	for _, tc := range []struct {
		name string
		checked
		want bool
	}{
		{"no backup", checked{}, false},
		{"the first backup is just there", checked{full: ago(time.Minute)}, false},
		{"the first one", checked{full: ago(2 * time.Hour)}, true},
		{"it was tried", checked{full: ago(30 * day), tried: ago(time.Hour)}, false},
		{"it was tried long ago", checked{full: ago(30 * day), tried: ago(4 * time.Hour)}, true},
		{"a week has not passed", checked{full: ago(30 * day), last: made(6*day, "")}, false},
		{"a week has passed", checked{full: ago(30 * day), last: made(7*day, "")}, true},
		{"something was wrong today", checked{full: ago(30 * day), last: made(time.Hour, "damaged")}, false},
		{"something was wrong yesterday", checked{full: ago(30 * day), last: made(day, "damaged")}, true},
	} {
		if got := decideCheck(tc.checked, now); got != tc.want {
			t.Errorf("%s: due %v, want %v", tc.name, got, tc.want)
		}
	}
}
