package grafana

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/statetimeline"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
)

var update = flag.Bool("update", false, "write dashboard.json")

const dashboardFile = "dashboard.json"

type board = dashboard.Dashboard //nolint:staticcheck // see Build

func TestDashboardIsCurrent(t *testing.T) {
	d, err := Build()
	if err != nil {
		t.Fatal(err)
	}
	var want bytes.Buffer
	enc := json.NewEncoder(&want)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", " ")
	if err := enc.Encode(d); err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile(dashboardFile, want.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(dashboardFile)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want.Bytes()) {
		t.Errorf("%s is not what its source makes: run go generate ./assets/grafana", dashboardFile)
	}
}

// TestDashboardMatchesSchema fails on fields that are unknown, missing or mistyped according to Grafana's schema.
func TestDashboardMatchesSchema(t *testing.T) {
	for _, v := range []func(*cog.Runtime){
		func(r *cog.Runtime) { r.RegisterPanelcfgVariant(stat.VariantConfig()) },
		func(r *cog.Runtime) { r.RegisterPanelcfgVariant(timeseries.VariantConfig()) },
		func(r *cog.Runtime) { r.RegisterPanelcfgVariant(statetimeline.VariantConfig()) },
		func(r *cog.Runtime) { r.RegisterDataqueryVariant(prometheus.VariantConfig()) },
	} {
		v(cog.NewRuntime())
	}
	text, err := os.ReadFile(dashboardFile)
	if err != nil {
		t.Fatal(err)
	}
	d, errs := decodeStrict(text)
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	for _, wrong := range [][2]string{{`"targets"`, `"target"`}, {`"graphMode"`, `"graphmode"`}, {`"expr"`, `"expression"`}} {
		broken := bytes.Replace(text, []byte(wrong[0]), []byte(wrong[1]), 1)
		if _, errs := decodeStrict(broken); len(errs) == 0 {
			t.Errorf("%s is taken for %s", wrong[1], wrong[0])
		}
	}
	checkLayout(t, d)
}

// decodeStrict validates and decodes a dashboard. The library's strict decoder serves only for validation: it always returns an
// error (an empty list on success) and then omits panels.
func decodeStrict(text []byte) (d board, errs cog.BuildErrors) {
	err := new(board).UnmarshalJSONStrict(text)
	if errors.As(err, &errs) && len(errs) == 0 {
		err = json.Unmarshal(text, &d)
	}
	if err != nil && len(errs) == 0 && !errors.As(err, &errs) {
		errs = cog.BuildErrors{{Message: err.Error()}}
	}
	return d, errs
}

// checkLayout checks that panels stay within the grid, do not overlap, and have types that the schema check covers.
func checkLayout(t *testing.T, d board) {
	t.Helper()
	type cell struct{ x, y uint32 }
	taken := map[cell]string{}
	panels := 0
	for _, p := range d.Panels {
		if p.Panel == nil {
			continue
		}
		panels++
		title, g := *p.Panel.Title, p.Panel.GridPos
		if _, known := cog.ConfigForPanelcfgVariant(p.Panel.Type); !known {
			t.Errorf("%s: nothing checks a panel of type %s", title, p.Panel.Type)
		}
		if g.X+g.W > fullWidth {
			t.Errorf("%s reaches over the edge", title)
		}
		for x := g.X; x < g.X+g.W; x++ {
			for y := g.Y; y < g.Y+g.H; y++ {
				if other := taken[cell{x, y}]; other != "" {
					t.Fatalf("%s lies upon %s", title, other)
				}
				taken[cell{x, y}] = title
			}
		}
	}
	if panels < 40 {
		t.Errorf("only %d panels", panels)
	}
}
