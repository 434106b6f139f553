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

// trailKept is how much of the past the curves show.
const trailKept = 5 * time.Minute

// point is what one look has seen. NaN stands for what was not known.
type point struct {
	at                 time.Time
	span               time.Duration // before it, of which it tells too
	wal, lag, beat     float64       // bytes a second, bytes, seconds
	commits            float64       // a second, on this host's primary
	position, timeline uint64        // of the primary, for the next point's wal
}

// trail is the past few minutes, the oldest first.
type trail []point

// add appends what a status says, and forgets what is too old.
func (t trail) add(at time.Time, s api.Status) trail {
	p := unknown(at)
	for _, m := range s.Members {
		switch {
		case m.Name == s.Leader && m.LSN > 0:
			p.position, p.timeline = m.LSN, uint64(m.Timeline)
		case m.Postgres == "replica" && m.LagBytes >= 0:
			p.lag = max(float64(m.LagBytes), zero(p.lag))
		}
	}
	if s.Gate != nil && s.Gate.Open && s.Gate.Beat > 0 {
		p.beat = s.Gate.Beat.Seconds()
	}
	if len(t) > 0 {
		last := t[len(t)-1]
		if p.position >= last.position && last.position > 0 && p.timeline == last.timeline && at.After(last.at) {
			p.wal = float64(p.position-last.position) / at.Sub(last.at).Seconds()
		}
	}
	old := 0
	for old < len(t) && at.Sub(t[old].at) > trailKept {
		old++
	}
	return append(slices.Clone(t[old:]), p)
}

func unknown(at time.Time) point {
	return point{at: at, wal: math.NaN(), lag: math.NaN(), beat: math.NaN(), commits: math.NaN()}
}

// noted is the time between two samples of the daemon.
const noted = 5 * time.Second

// with adds what the daemon has noted of this host, also before anybody watched.
func (t trail) with(notes recalled, now time.Time) trail {
	var out trail
	for _, s := range notes {
		if now.Sub(s.At) > trailKept {
			continue
		}
		p := unknown(s.At)
		p.span = noted
		if s.Role == "primary" && s.Commits >= 0 {
			p.commits = s.Commits
		}
		if s.LagBytes >= 0 {
			p.lag = float64(s.LagBytes)
		}
		if s.BeatMS >= 0 {
			p.beat = s.BeatMS / 1000
		}
		out = append(out, p)
	}
	out = append(out, t...) // what is newer last
	slices.SortStableFunc(out, func(a, b point) int { return a.at.Compare(b.at) })
	return out
}

// newest is the last value that is not older than some notes.
func (t trail) newest(now time.Time, of func(point) float64) float64 {
	for _, p := range slices.Backward(t) {
		if now.Sub(p.at) > 3*noted {
			break
		}
		if v := of(p); !math.IsNaN(v) {
			return v
		}
	}
	return math.NaN()
}

func zero(f float64) float64 {
	if math.IsNaN(f) {
		return 0
	}
	return f
}

// curve draws values of a trail as width columns, the newest at the right, each as
// high as the highest of its time. A column without a value is a dot.
func (t trail) curve(width int, now time.Time, of func(point) float64) string {
	columns := make([]float64, width)
	for i := range columns {
		columns[i] = math.NaN()
	}
	column := func(at time.Time) int {
		return width - 1 - int(float64(width)*float64(max(0, now.Sub(at)))/float64(trailKept))
	}
	top := 0.0
	for _, p := range t {
		v, last := of(p), column(p.at)
		if math.IsNaN(v) || last < 0 {
			continue
		}
		top = max(top, v)
		for i := max(0, min(column(p.at.Add(-p.span))+1, last)); i <= last; i++ {
			columns[i] = max(v, zero(columns[i]))
		}
	}
	var b strings.Builder
	for _, v := range columns {
		switch {
		case math.IsNaN(v):
			b.WriteRune('·')
		case top == 0:
			b.WriteRune('▁')
		default:
			b.WriteRune([]rune("▁▂▃▄▅▆▇█")[min(7, int(8*v/top))])
		}
	}
	return b.String()
}

// curves are the lines of the trail's values, with the newest in words.
func (t trail) curves(width int, now time.Time) []string {
	if len(t) < 2 {
		return nil
	}
	type curve struct {
		name string
		of   func(point) float64
		text func(float64) string
	}
	size := func(v float64) string { return config.FormatBytes(uint64(v)) }
	load := curve{"WAL written", func(p point) float64 { return p.wal }, func(v float64) string { return size(v) + "/s" }}
	commits := func(p point) float64 { return p.commits }
	if !math.IsNaN(t.newest(now, commits)) { // they say more
		load = curve{"commits", commits, func(v float64) string { return fmt.Sprintf("%.0f/s", v) }}
	}
	var out []string
	for _, c := range []curve{
		load,
		{"replica's lag", func(p point) float64 { return p.lag }, size},
		{"gate's renewal", func(p point) float64 { return p.beat }, func(v float64) string { return fmt.Sprintf("%.0f ms", 1000*v) }},
	} {
		text, top := "unknown", 0.0
		if v := t.newest(now, c.of); !math.IsNaN(v) {
			text = c.text(v)
		}
		for _, p := range t {
			top = max(top, zero(c.of(p)))
		}
		line := pad(c.name, 15) + pad(text, 13)
		peak := "  max " + c.text(top)
		if room := width - ansi.StringWidth(line) - 17; room >= 10 {
			line += t.curve(room, now, c.of) + peak
		}
		out = append(out, line)
	}
	return out
}
