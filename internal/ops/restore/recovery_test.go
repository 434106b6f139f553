package restore

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
)

func TestWorthTrying(t *testing.T) {
	on := func(timeline uint32, day int64) candidate {
		return candidate{Backup: pgbackrest.Backup{Stop: time.Unix(day*86400, 0)}, history: history{timeline: timeline}}
	}
	older, failed, newer, otherTimeline := on(1, 1), on(1, 2), on(1, 3), on(2, 2)
	cause := errors.New("cause")
	for name, tc := range map[string]struct {
		err  error
		to   Target
		want [3]bool // older, newer, other timeline
	}{
		"a missing file":        {err: damagedBackupError{cause}, want: [3]bool{true, true, false}},
		"a full disk":           {err: damagedBackupError{&pgbackrest.Error{Output: "No space left on device"}}},
		"a missing library":     {err: cause},
		"unreadable WAL":        {err: walFetchError{error: cause}, want: [3]bool{false, true, false}},
		"a younger tablespace":  {err: lateTablespaceError{cause}, want: [3]bool{false, true, false}},
		"a time after the WAL":  {err: targetNotReachedError{}, want: [3]bool{false, false, true}},
		"an older named target": {err: targetNotReachedError{}, to: Target{Point: "p"}, want: [3]bool{true, false, true}},
	} {
		for i, next := range []candidate{older, newer, otherTimeline} {
			if got := isWorthTrying(next, failed, tc.to, tc.err); got != tc.want[i] {
				t.Errorf("%s: candidate %d: got %v", name, i, got)
			}
		}
	}
}

func TestDecideReached(t *testing.T) {
	now := time.Now()
	point, past := recoveryPlan{to: Target{Point: "p"}, pointTime: now}, recoveryPlan{to: Target{At: now}}
	for name, tc := range map[string]struct {
		plan            recoveryPlan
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
		if warning, err := decideReached(tc.plan, candidate{walEnd: 100}, tc.end); (err != nil) != tc.refused ||
			(warning != "") != tc.warned {
			t.Errorf("%s: %q, %v", name, warning, err)
		}
	}
}

func TestDecideComplete(t *testing.T) {
	const size = pgbackrest.DefaultSegmentSize
	stopped := pgtool.Control{Checkpoint: "0/9000028", Timeline: 2, SegmentSize: size}
	for name, tc := range map[string]struct {
		to       Target
		timeline uint32
		lastFile uint64
		refused  bool
	}{
		"all WAL":              {timeline: 2, lastFile: 8},
		"the last file lacks":  {timeline: 2, lastFile: 7, refused: true},
		"another timeline":     {timeline: 1, lastFile: 8, refused: true},
		"a target in the past": {to: Target{Point: "p"}, timeline: 1, lastFile: 3},
	} {
		c := candidate{history: history{timeline: tc.timeline}, walEnd: (tc.lastFile - 1) * size}
		if err := checkLastWALArchived(recoveryPlan{to: tc.to, candidates: []candidate{c}}, stopped); (err != nil) != tc.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAdviseEarlierTime(t *testing.T) {
	c := candidate{archived: map[pgbackrest.Segment]time.Time{}}
	for file := range uint32(5) {
		c.archived[pgbackrest.Segment{Timeline: 1, File: file}] = time.Unix(int64(file), 0)
	}
	err := c.adviseEarlierTime(exitErrorFromLog(`FATAL:  could not restore file "000000010000000000000003" from archive`))
	if !strings.Contains(err.Error(), "archived at 1970-01-01 00:00:02+00") {
		t.Error(err)
	}
}
