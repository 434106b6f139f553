package watch

import (
	"cmp"
	"fmt"
	"time"

	"github.com/charmbracelet/x/ansi"

	"pgha/api"
)

func (m model) renderPrompt() []string {
	if m.prompt.pending {
		return wrap("", "Waiting for the plan of pgha "+m.prompt.command+"…", m.width)
	}
	out := wrapLabeled(m.palette.warn().Bold(), "QUESTION:", m.prompt.plan.Title+"?", m.width)
	for _, t := range m.prompt.plan.Lines() {
		out = append(out, wrap("  ", t, m.width)...)
	}
	return append(out, "", m.palette.bold().Styled(truncate("  y: yes, do it    n: no, change nothing", m.width)))
}

// renderSteps renders the progress of the operation.
func (m model) renderSteps() []string {
	r := m.op
	since := func(t time.Time) string { return fmt.Sprintf("  %5.1fs  ", max(0, t.Sub(r.started).Seconds())) }
	out := []string{m.palette.bold().Styled(truncate(fmt.Sprintf("pgha %s, started %s", r.command, formatTime(r.started)), m.width))}
	for _, s := range r.steps {
		out = append(out, wrap(since(s.at), s.text, m.width)...)
	}
	switch {
	case r.result == nil:
		return append(out, truncate(since(m.now)+"…", m.width))
	case r.result.err != nil:
		return append(out, wrapLabeled(m.palette.bad(), "FAILED:", r.result.err.Error(), m.width)...)
	}
	return append(out,
		wrapLabeled(m.palette.good(), "DONE", "after "+fmt.Sprintf("%.1fs", r.result.at.Sub(r.started).Seconds()), m.width)...)
}

// eventLines renders an event, wrapped to width.
func eventLines(e api.Event, width int) []string {
	text := e.Text
	if e.Actor != "pgha" {
		text += " (" + e.Actor + ")"
	}
	return wrap(eventPrefix(e, "01-02 15:04:05"), text, width)
}

func eventPrefix(e api.Event, layout string) string {
	subject := cmp.Or(e.Subject, "-")
	return e.At.Local().Format(layout) + "  " + pad(subject, min(12, max(8, ansi.StringWidth(subject)))) + "  "
}

// renderRecentEvents renders the newest events, truncated to a line each.
func (m model) renderRecentEvents() []string {
	if len(m.events) == 0 {
		return nil
	}
	var out []string
	for _, e := range m.events[max(0, len(m.events)-m.height):] {
		out = append(out, truncate(eventPrefix(e, time.TimeOnly)+e.Text, m.width))
	}
	return out
}

func (m model) allEventLines() []string {
	var out []string
	for _, e := range m.events {
		out = append(out, eventLines(e, m.width)...)
	}
	return out
}

// eventsHeight returns the number of event lines that fit on the events page.
func (m model) eventsHeight() int { return max(1, m.height-3) }

func (m model) renderEventsPage(height int) []string {
	all := m.allEventLines()
	if len(all) == 0 {
		return []string{"No events yet."}
	}
	height = max(1, height-2)
	last := max(min(len(all), height), len(all)-m.scroll)
	first := max(0, last-height)
	title := fmt.Sprintf("EVENTS, the newest last: lines %d to %d of %d", first+1, last, len(all))
	if last < len(all) {
		title += "; End goes to the newest"
	}
	return append([]string{m.palette.bold().Styled(truncate(title, m.width)), ""}, all[first:last]...)
}

func (m model) renderHelp() []string {
	out := []string{m.palette.bold().Styled("KEYS")}
	for _, l := range [][2]string{
		{"up, down", "select a node; its processes, certificates and problems are below the table"},
		{"s", "switch over to the selected node, or to the best replica: pgha switchover"},
		{"m", "start or end maintenance of the selected node: pgha maintenance"},
		{"e", "scroll through all events: pgha events"},
		{"q", "quit; the cluster keeps running"},
	} {
		out = append(out, wrap(pad("  "+l[0], 13), l[1], m.width)...)
	}
	out = append(out, "", m.palette.bold().Styled("WORDS"))
	for _, l := range [][2]string{
		{"HEALTHY", "the loss of any one node is survivable, and nothing needs attention"},
		{"DEGRADED", "the cluster has a primary but needs attention; lines with -> show what to do"},
		{"NO LEADER", "there is no primary: clients cannot write"},
		{"UNKNOWN", "this node cannot read the cluster's state; ask another node"},
		{"NO ANSWER", "pgha does not answer on this host; PostgreSQL may still be running"},
	} {
		out = append(out, wrap(pad("  "+l[0], 13), l[1], m.width)...)
	}
	return append(append(out, ""), wrap("", "s and m show their plan and ask for confirmation first.", m.width)...)
}
