package e2e

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// took is a row that a PostgreSQL took, and on which timeline.
type took struct {
	host     string
	timeline int
	id       int64
	sent, at time.Time
}

// turn is a reign: one primary on one timeline.
type turn struct {
	host     string
	timeline int
}

// turns returns who was the primary, in order, or an error if two were at
// once: a timeline must have one primary alone, and nobody may take a row that
// was sent after a later timeline had begun to take rows.
func turns(all []took) ([]turn, error) {
	type span struct {
		turn
		first, last took // the first to be acknowledged, the last to be sent
	}
	spans := map[int]*span{}
	for _, k := range all {
		s := spans[k.timeline]
		switch {
		case s == nil:
			spans[k.timeline] = &span{turn{k.host, k.timeline}, k, k}
			continue
		case s.host != k.host:
			return nil, fmt.Errorf("both %s and %s took rows on timeline %d", s.host, k.host, k.timeline)
		}
		if k.at.Before(s.first.at) {
			s.first = k
		}
		if k.sent.After(s.last.sent) {
			s.last = k
		}
	}
	var order []turn
	var before *span
	for _, tl := range slices.Sorted(maps.Keys(spans)) {
		s := spans[tl]
		if before != nil && before.last.sent.After(s.first.at) {
			return nil, fmt.Errorf("%s took row %d on timeline %d that was sent %s after %s had begun timeline %d",
				before.host, before.last.id, before.timeline, before.last.sent.Sub(s.first.at), s.host, s.timeline)
		}
		order = append(order, s.turn)
		before = s
	}
	return order, nil
}

func TestTurns(t *testing.T) {
	base := time.Now()
	row := func(host string, timeline, sent, at int) took {
		return took{host: host, timeline: timeline, sent: base.Add(time.Duration(sent) * time.Millisecond), at: base.Add(time.Duration(at) * time.Millisecond)}
	}
	for name, c := range map[string]struct {
		rows []took
		want []turn
		bad  string
	}{
		"one primary":           {rows: []took{row("n1", 1, 0, 1), row("n1", 1, 2, 3)}, want: []turn{{"n1", 1}}},
		"failover and back":     {rows: []took{row("n2", 2, 10, 12), row("n1", 1, 0, 1), row("n1", 3, 20, 22)}, want: []turn{{"n1", 1}, {"n2", 2}, {"n1", 3}}},
		"under way at the turn": {rows: []took{row("n1", 1, 5, 30), row("n2", 2, 6, 8)}, want: []turn{{"n1", 1}, {"n2", 2}}},
		"two primaries":         {rows: []took{row("n1", 1, 0, 1), row("n2", 2, 2, 4), row("n1", 1, 5, 6)}, bad: "sent 1ms after n2 had begun timeline 2"},
		"one timeline for both": {rows: []took{row("n1", 2, 0, 1), row("n2", 2, 5, 6)}, bad: "both n1 and n2"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := turns(c.rows)
			if c.bad == "" && err != nil || c.bad != "" && (err == nil || !strings.Contains(err.Error(), c.bad)) {
				t.Fatalf("error %v, want %q", err, c.bad)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("turns %v, want %v", got, c.want)
			}
		})
	}
}
