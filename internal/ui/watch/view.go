package watch

import (
	"fmt"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"pgha/api"
)

// late is how old a status may be before the screen says so.
const late = 5 * time.Second

// View implements tea.Model.
func (m model) View() tea.View {
	v := tea.NewView(strings.Join(m.lines(), "\n"))
	v.AltScreen = true
	if m.seen != nil {
		v.WindowTitle = "pgha " + api.Printable(m.seen.status.Cluster) + ": " + m.seen.status.Health.String()
	}
	return v
}

// lines fills the screen; the last one names the keys.
func (m model) lines() []string {
	if m.width <= 0 || m.height <= 0 {
		return nil
	}
	foot := []string{m.footer()}
	if m.notice != "" {
		foot = append(styled(m.palette.bold(), wrap("", m.notice, m.width)), foot...)
	}
	room := max(0, m.height-len(foot))
	var body []string
	switch m.page {
	case pageEvents:
		body = m.eventsPage(room)
	case pageHelp:
		body = fit([]block{{lines: m.help(), least: 1}}, room)
	default:
		body = fit(m.blocks(), room)
	}
	for len(body) < room {
		body = append(body, "")
	}
	return append(body, foot...)
}

// blocks are the parts of the first page.
func (m model) blocks() []block {
	top := m.verdict()
	out := []block{{lines: top, least: max(1, min(len(top), m.height/2)), rank: 0}}
	if m.seen == nil {
		return out
	}
	table := m.table()
	out = append(out, block{lines: table, least: len(table), rank: 1})
	switch {
	case m.ask != nil:
		ask := m.question()
		return append(out, block{lines: ask, least: len(ask), rank: 0})
	case m.run != nil:
		steps := m.steps()
		return append(out, block{lines: steps, least: min(4, len(steps)), rank: 0, tail: true})
	}
	details, curves, facts := m.details(), m.trail.with(m.notes, m.now).curves(m.width, m.now), m.facts()
	return append(out,
		block{lines: details, least: min(2, len(details)), rank: 2},
		block{lines: curves, least: max(1, len(curves)), rank: 4},
		block{lines: facts, least: max(1, len(facts)), rank: 5},
		block{lines: m.lastEvents(), least: 2, wish: 6, rank: 3, tail: true})
}

// headed is wrap with a style for the head.
func headed(st ansi.Style, head, text string, width int) []string {
	lines := wrap(head+" ", text, width)
	if rest, ok := strings.CutPrefix(lines[0], head); ok {
		lines[0] = st.Styled(head) + rest
	}
	return lines
}

// verdict says first what state the cluster is in, then what that means for the
// data, then what to do.
func (m model) verdict() []string {
	var out []string
	switch {
	case m.silent != nil:
		text := fmt.Sprintf("since %s (%s): %s", clock(m.since), api.Age(m.now.Sub(m.since)), m.silent.why)
		out = headed(m.palette.bad(), "NO ANSWER", text, m.width)
		out = append(out, m.todo(append([]string{"this page goes on trying"}, m.silent.todo...))...)
		if m.seen != nil {
			out = append(out, "", m.palette.bold().Styled(cut("What follows is of "+clock(m.seen.at)+", and may be wrong by now.", m.width)))
		}
		return out
	case m.seen == nil:
		return []string{cut("Asking pgha on this host…", m.width)}
	}
	s := m.seen.status
	if old := m.now.Sub(m.seen.at); old > late {
		out = headed(m.palette.bad(), "WAITING:", fmt.Sprintf("pgha on this host has not answered for %s; this is of %s", api.Age(old), clock(m.seen.at)), m.width)
	}
	out = append(out, headed(m.palette.health(s.Health), strings.ToUpper(s.Health.String())+":", s.Verdict, m.width)...)
	data := m.palette.bold()
	if s.Promise.AtRisk {
		data = m.palette.bad()
	}
	out = append(out, headed(data, "Data:", s.Promise.DataText(), m.width)...)
	if s.Waiting != "" {
		out = append(out, headed(m.palette.bold(), "This node is starting:", s.Waiting, m.width)...)
	}
	if lines := s.Backups.Lines(s.At); len(lines) > 0 {
		out = append(out, headed(m.palette.bold(), "Backups:", lines[0], m.width)...)
		if s.Backups.LastFull != nil {
			out = append(out, headed(m.palette.bold(), "Restore check:", s.Backups.CheckText(), m.width)...)
		}
	}
	if s.Planned != nil {
		out = append(out, headed(m.palette.bold(), "Planned:", s.Planned.String()+" (pgha switchover --cancel)", m.width)...)
	}
	return append(out, m.todo(s.ToDo)...)
}

func (m model) todo(todo []string) []string {
	var out []string
	for _, t := range todo {
		out = append(out, wrap("  -> ", t, m.width)...)
	}
	return out
}

// column of the table of members.
type column struct {
	title string
	text  func(api.MemberStatus) string
	rank  int // those of a high rank are left out first where it is narrow
}

// table shows the members, the chosen one with a mark.
func (m model) table() []string {
	columns := []column{
		{"NODE", func(s api.MemberStatus) string { return s.Name }, 0},
		{"ADDRESS", func(s api.MemberStatus) string { return s.Addr.String() }, 3},
		{"ROLE", api.MemberStatus.RoleText, 0},
		{"STATE", api.MemberStatus.StateText, 0},
		{"LAG", api.MemberStatus.LagText, 1},
		{"TL", api.MemberStatus.TimelineText, 4},
		{"ETCD", api.MemberStatus.EtcdText, 2},
		{"PGHA", func(s api.MemberStatus) string { return s.Version }, 5},
	}
	members := m.seen.status.Members
	widths := make([]int, len(columns))
	total := 2
	for i, c := range columns {
		widths[i] = len(c.title)
		for _, member := range members {
			widths[i] = max(widths[i], ansi.StringWidth(api.Printable(c.text(member))))
		}
		total += widths[i] + 2
	}
	for rank := 5; rank > 0 && total-2 > m.width; rank-- {
		for i, c := range columns {
			if c.rank == rank {
				total -= widths[i] + 2
				widths[i] = 0
			}
		}
	}
	row := func(mark string, text func(column) string) string {
		line := mark
		for i, c := range columns {
			if widths[i] > 0 {
				line += pad(text(c), widths[i]) + "  "
			}
		}
		return cut(strings.TrimRight(line, " "), m.width)
	}
	out := []string{m.palette.faint().Styled(row("  ", func(c column) string { return c.title }))}
	for _, member := range members {
		mark, st := "  ", ansi.NewStyle()
		if member.Name == m.chosen {
			mark, st = "> ", m.palette.bold()
		}
		if !member.Reachable && member.Waiting == "" || len(member.Problems) > 0 {
			st = m.palette.bad()
		}
		out = append(out, st.Styled(row(mark, func(c column) string { return c.text(member) })))
	}
	return out
}

// details tells of the chosen member what the table has no room for: the worst
// first.
func (m model) details() []string {
	s, ok := m.member()
	if !ok {
		return nil
	}
	var out []string
	for _, p := range s.Problems {
		out = append(out, headed(m.palette.bad(), s.Name+", problem:", p, m.width)...)
	}
	if !s.Reachable {
		return append(out, wrap(s.Name+": ", "its pgha does not answer, so nothing more is known", m.width)...)
	}
	var runs []string
	for _, c := range s.Children {
		text := fmt.Sprintf("%s %s for %s", c.Name, c.State, api.Age(m.now.Sub(c.Since)))
		if c.Restarts > 0 {
			text += fmt.Sprintf(", restarted %d times", c.Restarts)
		}
		if c.Reason != "" && c.State != "running" {
			text += " (" + c.Reason + ")"
		}
		runs = append(runs, text)
	}
	if len(runs) > 0 {
		out = append(out, wrap(s.Name+": ", strings.Join(runs, "; "), m.width)...)
	}
	for _, p := range s.RestartPending {
		out = append(out, wrap(s.Name+": ", fmt.Sprintf("%s was replaced on disk and waits for a restart", p.Part), m.width)...)
	}
	if s.SettingsPending {
		out = append(out, wrap(s.Name+": ", "changed settings wait for a restart of PostgreSQL", m.width)...)
	}
	if u := s.Upgrade; u != nil && u.Failed != "" {
		out = append(out, wrap(s.Name+": ", "its last upgrade has failed: "+u.Failed, m.width)...)
	}
	if !s.CertExpires.IsZero() {
		out = append(out, wrap(s.Name+": ", "certificates end "+api.DateText(s.CertExpires, m.now)+" and renew themselves", m.width)...)
	}
	return out
}

// facts are for those who want to know how it works.
func (m model) facts() []string {
	g := m.seen.status.Gate
	if g == nil {
		return nil
	}
	out := wrap("Gate:          ", g.GateText(), m.width)
	if len(g.Failovers) > 0 {
		out = append(out, wrap("Last failover: ", api.FailoverText(g.Failovers[0]), m.width)...)
	}
	return out
}

func clock(t time.Time) string { return t.Local().Format(time.TimeOnly) }

// footer names the keys, and what is being looked at.
func (m model) footer() string {
	keys := "s switchover  m maintenance  e events  ? help  q quit"
	switch {
	case m.ask != nil:
		keys = "y yes, do it  n no"
	case m.page == pageEvents:
		keys = "up, down, PgUp, PgDn scroll  esc back  q quit"
	case m.page == pageHelp:
		keys = "esc back  q quit"
	case m.run != nil && m.run.end == nil:
		keys = "Ctrl-C interrupt  e events  ? help"
	case m.run != nil:
		keys = "esc back  q quit"
	}
	where := clock(m.now)
	if m.seen != nil {
		where = fmt.Sprintf("%s, seen by %s  %s", m.seen.status.Cluster, m.seen.status.SeenBy, where)
	}
	keys, where = cut(keys, m.width), api.Printable(where)
	gap := m.width - ansi.StringWidth(keys) - ansi.StringWidth(where)
	if gap < 2 {
		where = clock(m.now)
		gap = m.width - ansi.StringWidth(keys) - ansi.StringWidth(where)
	}
	if gap < 2 {
		return m.palette.bold().Styled(keys)
	}
	return m.palette.bold().Styled(keys) + strings.Repeat(" ", gap) + m.palette.faint().Styled(where)
}
