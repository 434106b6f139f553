package watch

import (
	"fmt"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"pgha/api"
)

// maxStatusAge is the age at which a status is marked as stale.
const maxStatusAge = 5 * time.Second

// View implements tea.Model.
func (m model) View() tea.View {
	v := tea.NewView(strings.Join(m.render(), "\n"))
	v.AltScreen = true
	if m.latest != nil {
		v.WindowTitle = "pgha " + api.Printable(m.latest.status.Cluster) + ": " + m.latest.status.Health.String()
	}
	return v
}

// render returns all lines of the screen, ending with the footer.
func (m model) render() []string {
	if m.width <= 0 || m.height <= 0 {
		return nil
	}
	footer := []string{m.renderFooter()}
	if m.notice != "" {
		footer = append(styled(m.palette.bold(), wrap("", m.notice, m.width)), footer...)
	}
	bodyHeight := max(0, m.height-len(footer))
	var body []string
	switch m.page {
	case pageEvents:
		body = m.renderEventsPage(bodyHeight)
	case pageHelp:
		body = layoutBlocks([]block{{lines: m.renderHelp(), minLines: 1}}, bodyHeight)
	default:
		body = layoutBlocks(m.blocks(), bodyHeight)
	}
	for len(body) < bodyHeight {
		body = append(body, "")
	}
	return append(body, footer...)
}

// blocks returns the sections of the cluster page.
func (m model) blocks() []block {
	top := m.renderSummary()
	out := []block{{lines: top, minLines: max(1, min(len(top), m.height/2)), rank: 0}}
	if m.latest == nil {
		return out
	}
	table := m.renderTable()
	out = append(out, block{lines: table, minLines: len(table), rank: 1})
	switch {
	case m.prompt != nil:
		promptLines := m.renderPrompt()
		return append(out, block{lines: promptLines, minLines: len(promptLines), rank: 0})
	case m.op != nil:
		steps := m.renderSteps()
		return append(out, block{lines: steps, minLines: min(4, len(steps)), rank: 0, tail: true})
	}
	details, sparklines, gateLines := m.renderDetails(), m.series.withHistory(m.history, m.now).sparklines(m.width, m.now), m.renderGate()
	return append(out,
		block{lines: details, minLines: min(2, len(details)), rank: 2},
		block{lines: sparklines, minLines: max(1, len(sparklines)), rank: 4},
		block{lines: gateLines, minLines: max(1, len(gateLines)), rank: 5},
		block{lines: m.renderRecentEvents(), minLines: 2, preferredLines: 6, rank: 3, tail: true})
}

// wrapLabeled is wrap with a styled label as the prefix.
func wrapLabeled(st ansi.Style, label, text string, width int) []string {
	lines := wrap(label+" ", text, width)
	if rest, ok := strings.CutPrefix(lines[0], label); ok {
		lines[0] = st.Styled(label) + rest
	}
	return lines
}

// renderSummary renders the cluster's health, then the risk to data, then the remedies.
func (m model) renderSummary() []string {
	var out []string
	switch {
	case m.statusErr != nil:
		text := fmt.Sprintf("since %s (%s): %s", formatTime(m.failingSince), api.Age(m.now.Sub(m.failingSince)), m.statusErr.reason)
		out = wrapLabeled(m.palette.bad(), "NO ANSWER", text, m.width)
		out = append(out, m.renderToDo(append([]string{"retrying automatically"}, m.statusErr.todo...))...)
		if m.latest != nil {
			out = append(out,
				"",
				m.palette.bold().Styled(truncate("The status below is from "+formatTime(m.latest.at)+" and may be out of date.", m.width)))
		}
		return out
	case m.latest == nil:
		return []string{truncate("Connecting to the daemon on this host…", m.width)}
	}
	s := m.latest.status
	if age := m.now.Sub(m.latest.at); age > maxStatusAge {
		out = wrapLabeled(m.palette.bad(), "WAITING:",
			fmt.Sprintf("pgha on this host has not answered for %s; this status is from %s", api.Age(age), formatTime(m.latest.at)),
			m.width)
	}
	out = append(out, wrapLabeled(m.palette.health(s.Health), strings.ToUpper(s.Health.String())+":", s.Verdict, m.width)...)
	data := m.palette.bold()
	if s.Promise.AtRisk {
		data = m.palette.bad()
	}
	out = append(out, wrapLabeled(data, "Data:", s.Promise.DataText(), m.width)...)
	if text := s.FailoverSummary(); text != "" {
		out = append(out, wrap("", text, m.width)...)
	}
	if s.Waiting != "" {
		out = append(out, wrapLabeled(m.palette.bold(), "This node is starting:", s.Waiting, m.width)...)
	}
	if lines := s.Backups.Lines(s.At); len(lines) > 0 {
		out = append(out, wrapLabeled(m.palette.bold(), "Backups:", lines[0], m.width)...)
		if s.Backups.LastFull != nil {
			out = append(out, wrapLabeled(m.palette.bold(), "Restore check:", s.Backups.CheckText(), m.width)...)
		}
	}
	if text := s.Updates.String(); text != "" {
		out = append(out, wrapLabeled(m.palette.bold(), "Updates:", text, m.width)...)
	}
	if text := s.SitesText(); text != "" {
		out = append(out, wrapLabeled(m.palette.bold(), "Sites:", text, m.width)...)
	}
	for _, line := range s.OperationLines() {
		out = append(out, wrapLabeled(m.palette.bold(), "Running:", line, m.width)...)
	}
	for _, line := range s.HostEventLines() {
		out = append(out, wrapLabeled(m.palette.bold(), "Host:", line, m.width)...)
	}
	if s.Planned != nil {
		out = append(out, wrapLabeled(m.palette.bold(), "Planned:", s.Planned.String()+" (pgha switchover --cancel)", m.width)...)
	}
	return append(out, m.renderToDo(s.ToDo)...)
}

func (m model) renderToDo(todo []string) []string {
	var out []string
	for _, t := range todo {
		out = append(out, wrap("  -> ", t, m.width)...)
	}
	return out
}

// column is a column of the member table.
type column struct {
	title string
	text  func(api.MemberStatus) string
	rank  int // higher ranks are dropped first on narrow screens
}

// renderTable renders the members and marks the selection.
func (m model) renderTable() []string {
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
	members := m.latest.status.Members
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
		return truncate(strings.TrimRight(line, " "), m.width)
	}
	out := []string{m.palette.faint().Styled(row("  ", func(c column) string { return c.title }))}
	for _, member := range members {
		mark, st := "  ", ansi.NewStyle()
		if member.Name == m.selected {
			mark, st = "> ", m.palette.bold()
		}
		if !member.Reachable && member.Waiting == "" || len(member.Problems) > 0 {
			st = m.palette.bad()
		}
		out = append(out, st.Styled(row(mark, func(c column) string { return c.text(member) })))
	}
	return out
}

// renderDetails renders the details of the selected member, most severe first.
func (m model) renderDetails() []string {
	s, ok := m.selectedMember()
	if !ok {
		return nil
	}
	var out []string
	for _, p := range s.Problems {
		out = append(out, wrapLabeled(m.palette.bad(), s.Name+", problem:", p, m.width)...)
	}
	if !s.Reachable {
		return append(out, wrap(s.Name+": ", "its daemon does not answer, so no details are available", m.width)...)
	}
	var processes []string
	for _, c := range s.Children {
		text := fmt.Sprintf("%s %s for %s", c.Name, c.State, api.Age(m.now.Sub(c.Since)))
		if c.Restarts > 0 {
			text += fmt.Sprintf(", restarted %d times", c.Restarts)
		}
		if c.Reason != "" && c.State != "running" {
			text += " (" + c.Reason + ")"
		}
		processes = append(processes, text)
	}
	if len(processes) > 0 {
		out = append(out, wrap(s.Name+": ", strings.Join(processes, "; "), m.width)...)
	}
	for _, p := range s.RestartPending {
		out = append(out, wrap(s.Name+": ", fmt.Sprintf("%s was replaced on disk and needs a restart", p.Part), m.width)...)
	}
	if s.SettingsPending {
		out = append(out, wrap(s.Name+": ", "changed settings need a restart of PostgreSQL", m.width)...)
	}
	if u := s.Upgrade; u != nil && u.Failed != "" {
		out = append(out, wrap(s.Name+": ", "its last upgrade failed: "+u.Failed, m.width)...)
	}
	if !s.CertExpires.IsZero() {
		out = append(out,
			wrap(s.Name+": ", "certificates expire "+api.DateText(s.CertExpires, m.now)+" and renew automatically", m.width)...)
	}
	return out
}

// renderGate renders the gate state and the last failover.
func (m model) renderGate() []string {
	g := m.latest.status.Gate
	if g == nil {
		return nil
	}
	out := wrap("Fencing:       ", g.GateText(), m.width)
	if len(g.Failovers) > 0 {
		out = append(out, wrap("Last "+api.FailoverNoun(g.Failovers[0])+": ", api.FailoverBrief(g.Failovers[0]), m.width)...)
	}
	return out
}

func formatTime(t time.Time) string { return t.Local().Format(time.TimeOnly) }

// renderFooter renders the key bindings, the cluster, the observing node and the time.
func (m model) renderFooter() string {
	keys := "s switchover  m maintenance  e events  ? help  q quit"
	switch {
	case m.prompt != nil:
		keys = "y yes, do it  n no"
	case m.page == pageEvents:
		keys = "up, down, PgUp, PgDn scroll  esc back  q quit"
	case m.page == pageHelp:
		keys = "esc back  q quit"
	case m.op != nil && m.op.result == nil:
		keys = "Ctrl-C interrupt  e events  ? help"
	case m.op != nil:
		keys = "esc back  q quit"
	}
	info := formatTime(m.now)
	if m.latest != nil {
		info = fmt.Sprintf("%s, seen by %s  %s", m.latest.status.Cluster, m.latest.status.SeenBy, info)
	}
	keys, info = truncate(keys, m.width), api.Printable(info)
	gap := m.width - ansi.StringWidth(keys) - ansi.StringWidth(info)
	if gap < 2 {
		info = formatTime(m.now)
		gap = m.width - ansi.StringWidth(keys) - ansi.StringWidth(info)
	}
	if gap < 2 {
		return m.palette.bold().Styled(keys)
	}
	return m.palette.bold().Styled(keys) + strings.Repeat(" ", gap) + m.palette.faint().Styled(info)
}
