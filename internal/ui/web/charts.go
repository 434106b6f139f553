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

// buildCharts returns the charts that have data.
func buildCharts(samples []api.Sample) []chart {
	var out []chart
	for _, c := range chartSpecs {
		known := false
		for _, s := range samples {
			known = known || c.value(s) >= 0
		}
		if known {
			out = append(out, chart{c.key, c.title, formatValue(c.value(samples[len(samples)-1]), c.unit)})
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
	Key    string     `json:"key"`
	Unit   string     `json:"unit"`
	Values []*float64 `json:"values"` // null if unknown
}

// buildChartData converts samples to columns.
func buildChartData(samples []api.Sample, g *api.GateStatus) chartData {
	out := chartData{Times: []int64{}, Charts: []chartSeries{}, Marks: []int64{}}
	for _, s := range samples {
		out.Times = append(out.Times, s.At.Unix())
	}
	for _, c := range chartSpecs {
		d := chartSeries{Key: c.key, Unit: c.unit, Values: []*float64{}}
		for _, s := range samples {
			v := c.value(s)
			if v < 0 {
				d.Values = append(d.Values, nil)
			} else {
				d.Values = append(d.Values, &v)
			}
		}
		out.Charts = append(out.Charts, d)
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
