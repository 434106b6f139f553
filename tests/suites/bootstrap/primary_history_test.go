package bootstrap

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// ackedRow is an acknowledged insert, with the host and timeline that accepted it.
type ackedRow struct {
	host        string
	timeline    int
	id          int64
	sent, acked time.Time
}

// primaryTerm identifies one primary on one timeline.
type primaryTerm struct {
	host     string
	timeline int
}

// primaryHistory returns the primaries in order, or an error on split-brain. Each timeline must have exactly one primary, which
// must not accept a row sent after a later timeline acknowledged its first row.
func primaryHistory(rows []ackedRow) ([]primaryTerm, error) {
	type span struct {
		primaryTerm
		first, last ackedRow // the first to be acknowledged, the last to be sent
	}
	spans := map[int]*span{}
	for _, row := range rows {
		s := spans[row.timeline]
		switch {
		case s == nil:
			spans[row.timeline] = &span{primaryTerm{row.host, row.timeline}, row, row}
			continue
		case s.host != row.host:
			return nil, fmt.Errorf("both %s and %s took rows on timeline %d", s.host, row.host, row.timeline)
		}
		if row.acked.Before(s.first.acked) {
			s.first = row
		}
		if row.sent.After(s.last.sent) {
			s.last = row
		}
	}
	var order []primaryTerm
	var prev *span
	for _, tl := range slices.Sorted(maps.Keys(spans)) {
		s := spans[tl]
		if prev != nil && prev.last.sent.After(s.first.acked) {
			return nil, fmt.Errorf("%s took row %d on timeline %d that was sent %s after %s had begun timeline %d",
				prev.host, prev.last.id, prev.timeline, prev.last.sent.Sub(s.first.acked), s.host, s.timeline)
		}
		order = append(order, s.primaryTerm)
		prev = s
	}
	return order, nil
}

func TestPrimaryHistory(t *testing.T) {
	base := time.Now()
	row := func(host string, timeline, sent, at int) ackedRow {
		return ackedRow{host: host, timeline: timeline, sent: base.Add(time.Duration(sent) * time.Millisecond),
			acked: base.Add(time.Duration(at) * time.Millisecond)}
	}
	for name, c := range map[string]struct {
		rows    []ackedRow
		want    []primaryTerm
		wantErr string
	}{
		"one primary": {rows: []ackedRow{row("n1", 1, 0, 1), row("n1", 1, 2, 3)}, want: []primaryTerm{{"n1", 1}}},
		"failover and back": {rows: []ackedRow{row("n2", 2, 10, 12), row("n1", 1, 0, 1), row("n1", 3, 20, 22)},
			want: []primaryTerm{{"n1", 1}, {"n2", 2}, {"n1", 3}}},
		"under way at the turn": {rows: []ackedRow{row("n1", 1, 5, 30), row("n2", 2, 6, 8)}, want: []primaryTerm{{"n1", 1}, {"n2", 2}}},
		"two primaries": {rows: []ackedRow{row("n1", 1, 0, 1), row("n2", 2, 2, 4), row("n1", 1, 5, 6)},
			wantErr: "sent 1ms after n2 had begun timeline 2"},
		"one timeline for both": {rows: []ackedRow{row("n1", 2, 0, 1), row("n2", 2, 5, 6)}, wantErr: "both n1 and n2"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := primaryHistory(c.rows)
			if c.wantErr == "" && err != nil || c.wantErr != "" && (err == nil || !strings.Contains(err.Error(), c.wantErr)) {
				t.Fatalf("error %v, want %q", err, c.wantErr)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("turns %v, want %v", got, c.want)
			}
		})
	}
}
