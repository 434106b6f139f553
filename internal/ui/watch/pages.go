package watch

import (
	"fmt"
	"time"

	"github.com/charmbracelet/x/ansi"

	"pgha/api"
)

// question shows what is asked.
func (m model) question() []string {
	out := headed(m.palette.warn().Bold(), "QUESTION:", m.ask.plan.Title+"?", m.width)
	for _, t := range m.ask.plan.Lines() {
		out = append(out, wrap("  ", t, m.width)...)
	}
	return append(out, "", m.palette.bold().Styled(cut("  y: yes, do it    n: no, change nothing", m.width)))
}

// steps shows an operation as it goes.
func (m model) steps() []string {
	r := m.run
	since := func(t time.Time) string { return fmt.Sprintf("  %5.1fs  ", max(0, t.Sub(r.began).Seconds())) }
	out := []string{m.palette.bold().Styled(cut(fmt.Sprintf("pgha %s, begun %s", r.words, clock(r.began)), m.width))}
	for _, s := range r.steps {
		out = append(out, wrap(since(s.at), s.text, m.width)...)
	}
	switch {
	case r.end == nil:
		return append(out, cut(since(m.now)+"…", m.width))
	case r.end.err != nil:
		return append(out, headed(m.palette.bad(), "FAILED:", r.end.err.Error(), m.width)...)
	}
	return append(out, headed(m.palette.good(), "DONE", "after "+fmt.Sprintf("%.1fs", r.end.at.Sub(r.began).Seconds()), m.width)...)
}

// eventLines writes an event in as many lines as it takes.
func eventLines(e api.Event, width int) []string {
	text := e.Text
	if e.Actor != "pgha" {
		text += " (" + e.Actor + ")"
	}
	return wrap(eventHead(e, "01-02 15:04:05"), text, width)
}

func eventHead(e api.Event, layout string) string {
	about := e.Subject
	if about == "" {
		about = "-"
	}
	return e.At.Local().Format(layout) + "  " + pad(about, min(12, max(8, ansi.StringWidth(about)))) + "  "
}

// lastEvents are the newest events, a line each.
func (m model) lastEvents() []string {
	if len(m.events) == 0 {
		return nil
	}
	var out []string
	for _, e := range m.events[max(0, len(m.events)-m.height):] {
		out = append(out, cut(eventHead(e, time.TimeOnly)+e.Text, m.width))
	}
	return out
}

// story is all events, each in full.
func (m model) story() []string {
	var out []string
	for _, e := range m.events {
		out = append(out, eventLines(e, m.width)...)
	}
	return out
}

// room is how many lines of the story the events' page shows.
func (m model) room() int { return max(1, m.height-3) }

func (m model) eventsPage(room int) []string {
	all := m.story()
	if len(all) == 0 {
		return []string{"No events yet."}
	}
	room = max(1, room-2)
	last := max(min(len(all), room), len(all)-m.scroll)
	first := max(0, last-room)
	title := fmt.Sprintf("EVENTS, the newest last: lines %d to %d of %d", first+1, last, len(all))
	if last < len(all) {
		title += "; End goes to the newest"
	}
	return append([]string{m.palette.bold().Styled(cut(title, m.width)), ""}, all[first:last]...)
}

func (m model) help() []string {
	out := []string{m.palette.bold().Styled("KEYS")}
	for _, l := range [][2]string{
		{"up, down", "choose a node; its processes, certificates and problems are below the table"},
		{"s", "hand the primary over to the chosen node, or to the best replica: pgha switchover"},
		{"m", "take the chosen node out of service, or bring it back: pgha maintenance"},
		{"e", "all events, to scroll through: pgha events"},
		{"q", "quit; the cluster goes on"},
	} {
		out = append(out, wrap(pad("  "+l[0], 13), l[1], m.width)...)
	}
	out = append(out, "", m.palette.bold().Styled("WORDS"))
	for _, l := range [][2]string{
		{"HEALTHY", "the loss of any one node is survivable, and nothing needs attention"},
		{"DEGRADED", "clients are served, but something is missing; the arrows (->) say what to do"},
		{"NO LEADER", "nobody can write"},
		{"UNKNOWN", "this node cannot tell; ask another one"},
		{"NO ANSWER", "pgha does not answer on this host; PostgreSQL may run all the same"},
	} {
		out = append(out, wrap(pad("  "+l[0], 13), l[1], m.width)...)
	}
	return append(append(out, ""), wrap("", "s and m ask before they do anything, and say what will happen.", m.width)...)
}
