package web

import (
	"encoding/json"
	"fmt"
	"net/http"

	"pgha/api"
	"pgha/internal/model/config"
)

// chart is the heading of a chart of the last hour, with the current value.
type chart struct {
	Key, Title, Now string
	Parts           []chart // the legend
}

// chartSpec defines how a chart is derived from samples.
type chartSpec struct {
	key, title string
	unit       string                   // rate, ms, bytes or count
	value      func(api.Sample) float64 // negative if unknown
}

// chartSpecs is in display order.
var chartSpecs = []chartSpec{
	{"commits", "Commits per second", "rate", func(s api.Sample) float64 { return s.Commits }},
	{"active", "Active sessions", "count", func(s api.Sample) float64 { return float64(s.Active) }},
	{"lag", "Replication lag", "bytes", func(s api.Sample) float64 { return float64(s.LagBytes) }},
	{"beat", "Lease renewal latency", "ms", func(s api.Sample) float64 { return s.BeatMS }},
}

// chartParts lists the stacked parts of a chart, lowest first. A part's key names its colour in the style sheet.
var chartParts = map[string][]chartSpec{"active": {
	waitSpec("wait-cpu", "CPU", func(w api.Waits) int { return w.CPU }),
	waitSpec("wait-disk", "Disk", func(w api.Waits) int { return w.Disk }),
	waitSpec("wait-replica", "Replica", func(w api.Waits) int { return w.Replica }),
	waitSpec("wait-other", "Other", func(w api.Waits) int { return w.Other }),
	waitSpec("wait-lock", "Lock", func(w api.Waits) int { return w.Lock }),
}}

func waitSpec(key, title string, count func(api.Waits) int) chartSpec {
	return chartSpec{key, title, "count", func(s api.Sample) float64 {
		if s.Active < 0 {
			return -1
		}
		return float64(count(s.Waits))
	}}
}

func (c chartSpec) heading(last api.Sample) chart {
	out := chart{Key: c.key, Title: c.title, Now: formatValue(c.value(last), c.unit)}
	for _, part := range chartParts[c.key] {
		out.Parts = append(out.Parts, part.heading(last))
	}
	return out
}

// buildCharts returns the charts that have data.
func buildCharts(samples []api.Sample) []chart {
	var out []chart
	for _, c := range chartSpecs {
		known := false
		for _, s := range samples {
			known = known || c.value(s) >= 0
		}
		if known {
			out = append(out, c.heading(samples[len(samples)-1]))
		}
	}
	return out
}

func formatValue(v float64, unit string) string {
	switch {
	case v < 0:
		return "–"
	case unit == "bytes":
		return config.FormatBytes(uint64(v))
	case unit == "ms":
		return fmt.Sprintf("%.1f ms", v)
	case unit == "rate" && v < 10:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.0f", v)
}

// chartData is the JSON that the page's script plots.
type chartData struct {
	Times  []int64       `json:"times"` // Unix seconds
	Charts []chartSeries `json:"charts"`
	Marks  []int64       `json:"marks"` // changes of the primary
}

type chartSeries struct {
	Key    string        `json:"key"`
	Unit   string        `json:"unit"`
	Values []*float64    `json:"values"` // null if unknown
	Parts  []chartSeries `json:"parts,omitempty"`
}

func (c chartSpec) series(samples []api.Sample) chartSeries {
	out := chartSeries{Key: c.key, Unit: c.unit, Values: make([]*float64, len(samples))}
	for i, s := range samples {
		if v := c.value(s); v >= 0 {
			out.Values[i] = &v
		}
	}
	for _, part := range chartParts[c.key] {
		out.Parts = append(out.Parts, part.series(samples))
	}
	return out
}

// buildChartData converts samples to columns.
func buildChartData(samples []api.Sample, g *api.GateStatus) chartData {
	out := chartData{Times: []int64{}, Charts: []chartSeries{}, Marks: []int64{}}
	for _, s := range samples {
		out.Times = append(out.Times, s.At.Unix())
	}
	for _, c := range chartSpecs {
		out.Charts = append(out.Charts, c.series(samples))
	}
	if g != nil {
		for _, f := range g.Failovers {
			out.Marks = append(out.Marks, f.At.Unix())
		}
	}
	return out
}

func (s *Server) handleHistory(w http.ResponseWriter, r *http.Request, _ visitor) {
	w.Header().Set("Content-Type", "application/json")
	out := buildChartData(s.cache.samples(r.Context()), s.cache.lastStatus().Gate)
	_ = json.NewEncoder(w).Encode(out) // fails only if the client disconnected
}
