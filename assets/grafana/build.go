package grafana

import (
	"strings"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/statetimeline"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
)

// Panels are placed on a grid of this width.
const fullWidth = 24

const (
	green  = "green"
	orange = "orange"
	red    = "red"
	blue   = "blue"
	grey   = "text"
)

func dataSource() common.DataSourceRef {
	return common.DataSourceRef{Type: cog.ToPtr("prometheus"), Uid: cog.ToPtr("${datasource}")}
}

// selectors expands two shorthands: NODES for the selected nodes of the selected cluster, and CLUSTER for all its nodes, because
// roles and quorum are cluster-wide.
var selectors = strings.NewReplacer("NODES", `cluster="$cluster",node=~"$node"`, "CLUSTER", `cluster="$cluster"`)

// query is a PromQL expression and its legend.
type query struct{ expr, legend string }

func (q query) build(ref int) *prometheus.DataqueryBuilder {
	return prometheus.NewDataqueryBuilder().RefId(string(rune('A' + ref))).Datasource(dataSource()).
		Expr(selectors.Replace(q.expr)).LegendFormat(q.legend).Range()
}

// state maps a value to a label and a colour.
type state struct {
	value string
	text  string
	color string
}

func mappings(states []state) []dashboard.ValueMapping {
	if len(states) == 0 {
		return []dashboard.ValueMapping{}
	}
	m := dashboard.NewValueMap()
	for i, s := range states {
		m.Options[s.value] = dashboard.ValueMappingResult{Text: cog.ToPtr(s.text), Color: cog.ToPtr(s.color), Index: cog.ToPtr(int32(i))}
	}
	return []dashboard.ValueMapping{{ValueMap: m}}
}

// step is a colour threshold.
type step struct {
	from  float64
	color string
}

func thresholds(base string, steps ...step) *dashboard.ThresholdsConfigBuilder {
	all := []dashboard.Threshold{{Color: base}}
	for _, s := range steps {
		all = append(all, dashboard.Threshold{Value: cog.ToPtr(s.from), Color: s.color})
	}
	return dashboard.NewThresholdsConfigBuilder().Mode(dashboard.ThresholdsModeAbsolute).Steps(all)
}

// statPanel shows a single current value, three grid columns wide. It uses an instant query, because a range query would show
// every past primary too.
func statPanel(title, description string, q query) *stat.PanelBuilder {
	return stat.NewPanelBuilder().Title(title).Description(description).Datasource(dataSource()).Height(4).Span(fullWidth / 8).
		WithTarget(q.build(0).Instant()).Orientation(common.VizOrientationAuto).GraphMode(common.BigValueGraphModeNone).ColorMode(
		common.BigValueColorModeBackground).
		ReduceOptions(common.NewReduceDataOptionsBuilder().Calcs([]string{"lastNotNull"})).Thresholds(thresholds(blue))
}

// graphPanel shows time series, a third of the grid wide.
func graphPanel(title, description, unit string, queries ...query) *timeseries.PanelBuilder {
	p := timeseries.NewPanelBuilder().Title(title).Description(description).Datasource(dataSource()).Unit(unit).Height(7).Span(
		fullWidth / 3).
		LineWidth(1).FillOpacity(8).ShowPoints(common.VisibilityModeNever).AxisSoftMin(0).
		Legend(common.NewVizLegendOptionsBuilder().ShowLegend(true).DisplayMode(common.LegendDisplayModeList).Placement(
			common.LegendPlacementBottom)).
		Tooltip(common.NewVizTooltipOptionsBuilder().Mode(common.TooltipDisplayModeMulti).Sort(common.SortOrderDescending))
	for i, q := range queries {
		p.WithTarget(q.build(i))
	}
	return p
}

func stacked(p *timeseries.PanelBuilder) *timeseries.PanelBuilder {
	return p.Stacking(common.NewStackingConfigBuilder().Mode(common.StackingModeNormal).Group("A")).FillOpacity(30)
}

// timelinePanel shows states over time, a row per series.
func timelinePanel(title, description string, height, width uint32, states []state, q query) *statetimeline.PanelBuilder {
	return statetimeline.NewPanelBuilder().Title(title).Description(description).Datasource(dataSource()).Height(height).Span(width).
		Mappings(mappings(states)).Thresholds(thresholds(grey)).MergeValues(true).ShowValue(common.VisibilityModeAuto).RowHeight(0.85).
		Legend(common.NewVizLegendOptionsBuilder().ShowLegend(false).DisplayMode(common.LegendDisplayModeList).Placement(
			common.LegendPlacementBottom)).
		WithTarget(q.build(0))
}

func variable(name, label, values string) *dashboard.QueryVariableBuilder {
	return dashboard.NewQueryVariableBuilder(name).Label(label).Datasource(dataSource()).
		Query(dashboard.StringOrMap{Map: map[string]any{"query": values, "refId": "Variable-" + name}}).Definition(values).
		Refresh(dashboard.VariableRefreshOnTimeRangeChanged).Sort(dashboard.VariableSortAlphabeticalAsc)
}

// Build returns the dashboard, or an error if it violates the schema.
//
//nolint:staticcheck // The schema's next version cannot be imported by Grafana before 12.
func Build() (dashboard.Dashboard, error) {
	b := dashboard.NewDashboardBuilder("PostgreSQL cluster (pgha)").Uid("pgha").Tags([]string{"pgha", "postgresql"}).
		Description("The current state of a pgha cluster, followed by possible causes.").
		Time("now-3h", "now").Refresh("30s").Tooltip(dashboard.DashboardCursorSyncCrosshair).Editable().
		WithVariable(dashboard.NewDatasourceVariableBuilder("datasource").Label("Prometheus").Type("prometheus")).
		WithVariable(variable("cluster", "Cluster", "label_values(pgha_build_info, cluster)")).
		WithVariable(
			variable("node", "Node", `label_values(pgha_build_info{cluster="$cluster"}, node)`).Multi(true).IncludeAll(true).AllValue(
				".*")).
		Annotation(
			dashboard.NewAnnotationQueryBuilder().Name("Failovers and switchovers").Datasource(dataSource()).Enable(true).IconColor(red).
				Expr(selectors.Replace(`max by (kind) (changes(pgha_failovers_total{CLUSTER}[1m])) > 0`)).TitleFormat("{{kind}}").Step(
				"30s"))
	for _, r := range rows() {
		b.WithRow(dashboard.NewRowBuilder(r.title))
		for _, p := range r.panels {
			b.WithPanel(p)
		}
	}
	d, err := b.Build()
	if err != nil {
		return d, err
	}
	for i, p := range d.Panels { // links refer to panels by ID
		if p.Panel != nil {
			p.Panel.Id = cog.ToPtr(uint32(i + 1))
		} else {
			p.RowPanel.Id = uint32(i + 1)
		}
	}
	return d, nil
}
