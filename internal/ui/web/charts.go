package web

import (
	"encoding/json"
	"fmt"
	"net/http"

	"pgha/api"
	"pgha/internal/model/config"
)

// chart is a curve of the last hour, and what it is now.
type chart struct {
	Key, Title, Now string
}

// curve makes a chart of the samples.
type curve struct {
	key, title string
	unit       string                   // how values are written: rate, ms, bytes or count
	of         func(api.Sample) float64 // below 0: not known
}

// curves are the charts, in their order.
var curves = []curve{
	{"commits", "Commits a second", "rate", func(s api.Sample) float64 { return s.Commits }},
	{"active", "Clients at work", "count", func(s api.Sample) float64 { return float64(s.Active) }},
	{"lag", "Replication lag", "bytes", func(s api.Sample) float64 { return float64(s.LagBytes) }},
	{"beat", "Renewal of the gate", "ms", func(s api.Sample) float64 { return s.BeatMS }},
}

// charts are those of which anything is known.
func charts(samples []api.Sample) []chart {
	var out []chart
	for _, c := range curves {
		known := false
		for _, s := range samples {
			known = known || c.of(s) >= 0
		}
		if known {
			out = append(out, chart{c.key, c.title, figure(c.of(samples[len(samples)-1]), c.unit)})
		}
	}
	return out
}

// figure writes one value.
func figure(v float64, unit string) string {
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

// drawings are the curves as the script gets them.
type drawings struct {
	Times  []int64   `json:"times"` // Unix seconds
	Charts []drawing `json:"charts"`
	Marks  []int64   `json:"marks"` // changes of the primary
}

type drawing struct {
	Key    string     `json:"key"`
	Unit   string     `json:"unit"`
	Values []*float64 `json:"values"` // null: not known
}

// drawingsOf turns samples into columns.
func drawingsOf(samples []api.Sample, g *api.GateStatus) drawings {
	out := drawings{Times: []int64{}, Charts: []drawing{}, Marks: []int64{}}
	for _, s := range samples {
		out.Times = append(out.Times, s.At.Unix())
	}
	for _, c := range curves {
		d := drawing{Key: c.key, Unit: c.unit, Values: []*float64{}}
		for _, s := range samples {
			v := c.of(s)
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

// history answers the script with the curves.
func (s *Server) history(w http.ResponseWriter, r *http.Request, _ visitor) {
	w.Header().Set("Content-Type", "application/json")
	out := drawingsOf(s.watch.measured(r.Context()), s.watch.known().Gate)
	_ = json.NewEncoder(w).Encode(out) // the browser has gone; nobody to tell
}
