package watch

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/charmbracelet/x/ansi"

	"pgha/api"
	"pgha/internal/model/config"
)

// seriesWindow is the period that the sparklines show.
const seriesWindow = 5 * time.Minute

// point is a sample. NaN means unknown.
type point struct {
	at                 time.Time
	span               time.Duration // period covered, ending at the sample
	wal, lag, renewal  float64       // bytes per second, bytes, seconds
	commits            float64       // per second, if this host is the primary
	position, timeline uint64        // of the primary, for the next point's wal
}

// timeSeries holds recent points, oldest first.
type timeSeries []point

// add appends a point for s and drops points older than seriesWindow.
func (t timeSeries) add(at time.Time, s api.Status) timeSeries {
	p := emptyPoint(at)
	for _, m := range s.Members {
		switch {
		case m.Name == s.Leader && m.LSN > 0:
			p.position, p.timeline = m.LSN, uint64(m.Timeline)
		case m.Postgres == "replica" && m.LagBytes >= 0:
			p.lag = max(float64(m.ReplayLag()), zeroIfNaN(p.lag))
		}
	}
	if s.Gate != nil && s.Gate.Open && s.Gate.Beat > 0 {
		p.renewal = s.Gate.Beat.Seconds()
	}
	if len(t) > 0 {
		last := t[len(t)-1]
		if p.position >= last.position && last.position > 0 && p.timeline == last.timeline && at.After(last.at) {
			p.wal = float64(p.position-last.position) / at.Sub(last.at).Seconds()
		}
	}
	old := 0
	for old < len(t) && at.Sub(t[old].at) > seriesWindow {
		old++
	}
	return append(slices.Clone(t[old:]), p)
}

func emptyPoint(at time.Time) point {
	return point{at: at, wal: math.NaN(), lag: math.NaN(), renewal: math.NaN(), commits: math.NaN()}
}

// sampleInterval is the daemon's sampling interval.
const sampleInterval = 5 * time.Second

// withHistory merges in the daemon's samples of this host, which reach back to before the watch started.
func (t timeSeries) withHistory(history historyMsg, now time.Time) timeSeries {
	var out timeSeries
	for _, s := range history {
		if now.Sub(s.At) > seriesWindow {
			continue
		}
		p := emptyPoint(s.At)
		p.span = sampleInterval
		if s.Role == "primary" && s.Commits >= 0 {
			p.commits = s.Commits
		}
		if s.LagBytes >= 0 {
			p.lag = float64(s.LagBytes)
		}
		if s.BeatMS >= 0 {
			p.renewal = s.BeatMS / 1000
		}
		out = append(out, p)
	}
	out = append(out, t...) // newer points last
	slices.SortStableFunc(out, func(a, b point) int { return a.at.Compare(b.at) })
	return out
}

// latest returns the last known value within three sample intervals, or NaN.
func (t timeSeries) latest(now time.Time, value func(point) float64) float64 {
	for _, p := range slices.Backward(t) {
		if now.Sub(p.at) > 3*sampleInterval {
			break
		}
		if v := value(p); !math.IsNaN(v) {
			return v
		}
	}
	return math.NaN()
}

func zeroIfNaN(f float64) float64 {
	if math.IsNaN(f) {
		return 0
	}
	return f
}

// sparkline draws values in width columns, newest on the right. Each column shows the maximum of its period, or a dot without data.
func (t timeSeries) sparkline(width int, now time.Time, value func(point) float64) string {
	columns := make([]float64, width)
	for i := range columns {
		columns[i] = math.NaN()
	}
	column := func(at time.Time) int {
		return width - 1 - int(float64(width)*float64(max(0, now.Sub(at)))/float64(seriesWindow))
	}
	highest := 0.0
	for _, p := range t {
		v, last := value(p), column(p.at)
		if math.IsNaN(v) || last < 0 {
			continue
		}
		highest = max(highest, v)
		for i := max(0, min(column(p.at.Add(-p.span))+1, last)); i <= last; i++ {
			columns[i] = max(v, zeroIfNaN(columns[i]))
		}
	}
	var b strings.Builder
	for _, v := range columns {
		switch {
		case math.IsNaN(v):
			b.WriteRune('·')
		case highest == 0:
			b.WriteRune('▁')
		default:
			b.WriteRune([]rune("▁▂▃▄▅▆▇█")[min(7, int(8*v/highest))])
		}
	}
	return b.String()
}

// sparklines renders a line per metric, with its latest value.
func (t timeSeries) sparklines(width int, now time.Time) []string {
	if len(t) < 2 {
		return nil
	}
	type metric struct {
		name  string
		value func(point) float64
		text  func(float64) string
	}
	size := func(v float64) string { return config.FormatBytes(uint64(v)) }
	load := metric{"WAL written", func(p point) float64 { return p.wal }, func(v float64) string { return size(v) + "/s" }}
	commits := func(p point) float64 { return p.commits }
	if !math.IsNaN(t.latest(now, commits)) { // more informative than the WAL rate
		load = metric{"commits", commits, func(v float64) string { return fmt.Sprintf("%.0f/s", v) }}
	}
	var out []string
	for _, c := range []metric{
		load,
		{"replica lag", func(p point) float64 { return p.lag }, size},
		{"lease renewal", func(p point) float64 { return p.renewal }, func(v float64) string { return fmt.Sprintf("%.0f ms", 1000*v) }},
	} {
		text, highest := "unknown", 0.0
		if v := t.latest(now, c.value); !math.IsNaN(v) {
			text = c.text(v)
		}
		for _, p := range t {
			highest = max(highest, zeroIfNaN(c.value(p)))
		}
		line := pad(c.name, 15) + pad(text, 13)
		peak := "  max " + c.text(highest)
		if available := width - ansi.StringWidth(line) - 17; available >= 10 {
			line += t.sparkline(available, now, c.value) + peak
		}
		out = append(out, line)
	}
	return out
}
