package main

import (
	"bytes"
	"fmt"
	"image/color"
	"slices"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
)

// minPlotSeconds is the left end of the axis. Shorter gaps are drawn there.
const minPlotSeconds = 0.01

var glyphStyles = map[string]draw.GlyphStyle{
	"pgha":      {Color: color.RGBA{R: 0x1b, G: 0x6e, B: 0xc2, A: 0xff}, Radius: vg.Points(3.5), Shape: draw.CircleGlyph{}},
	"stock":     {Color: color.RGBA{R: 0xd9, G: 0x5f, B: 0x02, A: 0xff}, Radius: vg.Points(3.5), Shape: draw.BoxGlyph{}},
	tunedSystem: {Color: color.RGBA{R: 0x1b, G: 0x9e, B: 0x77, A: 0xff}, Radius: vg.Points(4), Shape: draw.PyramidGlyph{}},
	"goal":      {Color: color.Gray{Y: 0x60}, Radius: vg.Points(4), Shape: draw.PlusGlyph{}},
}

// plot draws each run's gap on a log scale, so that both 0.1 s and 40 s are readable.
func (r results) plot() ([]byte, error) {
	plot.DefaultFont.Variant = "Sans"
	p := plot.New()
	p.X.Label.Text = "write downtime in seconds"
	p.X.Scale, p.X.Tick.Marker = plot.LogScale{}, plot.LogTicks{Prec: -1}
	p.X.Min, p.X.Max = minPlotSeconds, 100
	p.Legend.Top, p.Legend.Padding, p.Legend.XOffs = true, vg.Points(3), vg.Points(-10)
	p.Add(plotter.NewGrid())
	measured := slices.DeleteFunc(slices.Clone(scenarios), func(f scenario) bool {
		return !slices.ContainsFunc(r.Runs, func(run Run) bool { return run.Row == f.name })
	})
	slices.Reverse(measured) // the first at the top
	points := map[string]plotter.XYs{}
	var titles []string
	for y, f := range measured {
		titles = append(titles, f.title)
		points["goal"] = append(points["goal"], plotter.XY{X: f.goal.Seconds(), Y: float64(y)})
		for i, system := range systemNames {
			for _, item := range r.runsFor(system, f.name) {
				points[system] = append(points[system],
					plotter.XY{X: max(float64(item.Gap)/1000, minPlotSeconds), Y: float64(y) + 0.2 - 0.2*float64(i)})
			}
		}
	}
	for _, series := range []struct{ key, legend string }{{"pgha", "pgha"},
		{"stock", "Patroni, etcd, HAProxy"}, {tunedSystem, "the same, tuned"}, {"goal", "goal for pgha"}} {
		if len(points[series.key]) == 0 {
			continue
		}
		s, err := plotter.NewScatter(points[series.key])
		if err != nil {
			return nil, fmt.Errorf("plot %s: %w", series.key, err)
		}
		s.GlyphStyle = glyphStyles[series.key]
		p.Add(s)
		p.Legend.Add(series.legend, s)
	}
	p.NominalY(titles...)
	p.Y.Min, p.Y.Max = -0.5, float64(len(measured))+1.8 // room for the legend
	w, err := p.WriterTo(vg.Points(640), vg.Points(float64(116+28*len(measured))), "svg")
	if err != nil {
		return nil, fmt.Errorf("draw plot: %w", err)
	}
	var b bytes.Buffer
	if _, err := w.WriteTo(&b); err != nil {
		return nil, fmt.Errorf("write plot: %w", err)
	}
	// Add metric-compatible fallback fonts.
	return bytes.ReplaceAll(b.Bytes(), []byte("font-family:Liberation Sans"),
		[]byte("font-family:Liberation Sans,Arial,Helvetica,sans-serif")), nil
}
