package locate

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/pgdata"
)

var target = time.Date(2026, 12, 21, 14, 0, 0, 0, time.UTC)

// parseStamps reads seconds after the target. The suffix "a" marks a rollback, "?" unknown WAL before the record, and "!" a file that was
// archived at the target. Record i is at position 10*(i+1).
func parseStamps(t *testing.T, text string) (all []stamp) {
	for i, field := range strings.Fields(text) {
		seconds, err := strconv.ParseFloat(strings.TrimRight(field, "a?!"), 64)
		if err != nil {
			t.Fatal(err)
		}
		end := pgdata.TransactionEnd{LSN: uint64(10 * (i + 1)), Abort: strings.Contains(field, "a")}
		end.Time = target.Add(time.Duration(seconds * float64(time.Second)))
		s := stamp{TransactionEnd: end, archived: end.Time, afterHole: strings.Contains(field, "?")}
		if strings.Contains(field, "!") {
			s.archived = target
		}
		all = append(all, s)
	}
	return all
}

func TestDecideStop(t *testing.T) {
	for _, tc := range []struct{ name, stamps, want string }{
		{"ordinary", "-60 -1 1 60", "30"},
		{"a commit at the target is included", "-1 0 0.001", "30"},
		{"concurrent commits", "-0.2 -3 0.1 -0.1 0.2 -2 1", "30"},
		{"a commit that stalled before the target", "-20 -50 -19 -1 1", "50"},
		{"a commit that stalled after the target", "-1 1 19 50 20 51", "20"},
		{"an outage", "-7200 3600", "20"},
		{"no commit", "", "0 floor"},
		{"no earlier commit", "1 2", "10"},
		{"no later commit", "-2 -1", "21 floor"},
		{"unknown WAL at the target", "-1 100?", "11 floor"},

		{"fast before the target", "-20 3590 -5 -2 2", "50 stepped"},
		{"fast twice", "-40 3570 -20 7190 -2 2", "60 stepped"},
		{"fast long before", "-9000 -5390 -8980 -2 2", "50"},
		{"fast after the target", "-2 2 3610 20", "20"},
		{"fast next to the target", "-20 3600 20", "20 30"},
		{"fast during the target", "-25 3580 3590 3610 3650 55", "20 40 60"},
		{"only a rollback is fast", "-20 3600a 20", "20"},
		{"fast until the WAL ends", "-20 3590!", "20 21"},
		{"slightly fast until the WAL ends", "-20 230! 235! 245!", "20 30 40 41"},
		{"fast for longer than the offset", "-30 30 3000 -570 -1 1", "20 60"},
		{"fast, and corrected just before the target", "-30 1 61 3600 20", "20 50"},

		{"slow before the target", "-20 -3610 -5 2", "40"},
		{"slow after the target", "-2 2 -3590 20", "20 stepped"},
		{"slow next to the target", "-20 -3600 20", "20 30"},
		{"slow until the WAL ends", "-20 -3590", "20 21"},
		{"slow after the target, or fast until then", "-2 2 -3590", "20 31"},
		{"slow just after the target, and never corrected", "-20 -590 -300 -70 -10 50", "20 60"},
		{"a failover to a slower clock long before", "-900 -920 -895 -1 1", "50"},
		{"a host starts in 1970 after an outage", "-3000 -1797000000 600", "20 30"},
		{"an outage, a deletion, and then a slow clock", "-1800 1800 -30 30", "20 40"},
		{"a pause, a deletion, and then a small step", "-30 20 -20 1", "20 40"},
		{"fast, right, and slow next to the target", "-40 3570 -20 -10 -7200 20", "20 50 60"},
		{"fast and then slow", "-20 3590 -3590 20", "20 30 40"},
	} {
		out := decideStop(parseStamps(t, tc.stamps), target)
		var got []string
		for _, s := range out.Stops {
			got = append(got, fmt.Sprint(s.Position))
		}
		if out.Floor {
			got = append(got, "floor")
		}
		if out.Stepped {
			got = append(got, "stepped")
		}
		if strings.Join(got, " ") != tc.want {
			t.Errorf("%s: got %v, want %s", tc.name, got, tc.want)
		}
	}
}

func TestConstantOffsetIsOnlyReported(t *testing.T) {
	all := parseStamps(t, "-1 1")
	for i := range all {
		all[i].archived = all[i].Time.Add(-time.Hour)
	}
	if out := decideStop(all, target); len(out.Stops) != 1 || out.Ahead != time.Hour {
		t.Errorf("got %+v", out)
	}
}
