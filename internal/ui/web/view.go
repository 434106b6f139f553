package web

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/ui/prose"
)

// overviewPage is the data of the main page, in order of importance.
type overviewPage struct {
	Cluster, SeenBy string
	At              time.Time
	Tone            string // see pageTone
	Writes          prose.WriteAnswer
	ToDo            []advice
	NothingToDo     bool // ToDo has only notes
	Health          string
	Verdict         string
	Facts           []summaryItem
	Pictures        []diagram
	ReadWrite       []endpoint
	Floating        []api.Floating
	ReadOnly        []endpoint
	Databases       databasesView
	Checklist       api.Checklist
	Charts          []chart
	Failovers       []failoverView
	Events          []api.Event // newest first
	EarlierEvents   []api.Event // folded away
	Members         []memberView
	Buttons         []button
	Examines        bool // the doctor page is enabled
}

// shownEvents is the number of events that the page shows without a click.
const shownEvents = 10

// summaryItem is a line of the cluster summary.
type summaryItem struct {
	Tone, Label, Text string
}

type failoverView struct {
	At       time.Time
	From, To string
	How      string
	Total    string
	Phases   []phase
}

type memberView struct {
	Name, Role, Tone, State string
	Facts                   []labeledValue
	Problems                [][]prose.Span
	Certificates            []certificateView
}

type labeledValue struct{ Label, Value string }

type certificateView struct {
	Role, Ends, Tone string
	NotAfter         time.Time
}

// button links to an action's confirmation page.
type button struct{ Path, Text string }

func healthTitle(h api.Health) string {
	switch h {
	case api.Healthy:
		return "Healthy"
	case api.Degraded:
		return "Degraded"
	case api.NoLeader:
		return "No primary"
	}
	return "Status unknown"
}

// buildOverview returns the content of the main page. It is pure.
func buildOverview(s api.Status, events []api.Event, samples []api.Sample, commands prose.CommandFinder, now time.Time) overviewPage {
	commands = commands.WithMembers(s.Members)
	tone := pageTone(s)
	shown := min(len(events), shownEvents)
	v := overviewPage{
		Cluster: s.Cluster, SeenBy: s.SeenBy, At: s.At, Tone: tone,
		Writes: prose.AnswerWrites(s), ToDo: buildToDo(s, commands), NothingToDo: tone == "healthy",
		Health: healthTitle(s.Health), Verdict: s.Verdict,
		Facts: buildSummary(s), ReadWrite: buildEndpoints(s, s.ReadWrite), ReadOnly: buildEndpoints(s, s.ReadOnly),
		Floating: s.Floating, Checklist: s.Checklist,
		Events: events[:shown], EarlierEvents: events[shown:],
		Buttons: actionButtons(s), Charts: buildCharts(samples),
	}
	if len(s.Members) > 0 {
		v.Pictures = []diagram{buildDiagram(s, true), buildDiagram(s, false)}
	}
	if s.Gate != nil {
		for _, f := range s.Gate.Failovers {
			v.Failovers = append(v.Failovers, buildFailover(s, f))
		}
	}
	for _, m := range s.Members {
		v.Members = append(v.Members, buildMember(s, m, commands, now))
	}
	return v
}

// formatSentence adds a period and capitalizes common first words. A leading name stays lowercase.
func formatSentence(text string) string {
	text = strings.TrimSuffix(text, ".")
	if text == "" {
		return ""
	}
	first, _, _ := strings.Cut(text, " ")
	if slices.Contains([]string{"a", "another", "automatic", "no", "other", "the", "there", "this", "too", "wait", "wrong"}, first) {
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return text + "."
}

// buildSummary describes whether data is at risk, and then the last failover, the backups and planned work.
func buildSummary(s api.Status) []summaryItem {
	data := summaryItem{"good", "Data", s.Promise.Text}
	switch {
	case s.Promise.AtRisk:
		data = summaryItem{"bad", "Data at risk", s.Promise.Text}
	case !s.Promise.Holds:
		data.Tone = "warn"
	}
	var out []summaryItem
	if s.Promise.Text != "" {
		out = append(out, data)
	}
	switch text := s.FailoverSummary(); {
	case text == "":
	case s.HasUnplannedFailover():
		out = append(out, summaryItem{"warn", "Failover", text})
	default:
		out = append(out, summaryItem{"idle", "Drill passed", text})
	}
	if s.Waiting != "" {
		out = append(out, summaryItem{"warn", "This node", "is starting: " + s.Waiting})
	}
	if lines := s.Backups.Lines(s.At); len(lines) > 0 {
		tone := "good"
		if s.Backups.LastFull == nil || len(s.Backups.Conditions(s.At)) > 0 || len(s.Backups.Disks) > 0 {
			tone = "warn"
		}
		out = append(out, summaryItem{tone, "Backups", lines[0] + localBackupWarning(s)})
		if c := s.Backups.Check; s.Backups.LastFull != nil {
			tone := "good"
			if c == nil || c.Problem != "" || c.FilesOnly != "" {
				tone = "warn"
			}
			out = append(out, summaryItem{tone, "Restore check", s.Backups.CheckText()})
		}
	}
	if text := s.UsageText(); text != "" {
		out = append(out, summaryItem{"idle", "Usage", text})
	}
	if text := s.SitesText(); text != "" {
		out = append(out, summaryItem{"idle", "Sites", text})
	}
	if text := s.Updates.String(); text != "" {
		out = append(out, summaryItem{"idle", "Updates", text})
	}
	for _, line := range s.OperationLines() {
		out = append(out, summaryItem{"idle", "Running", line})
	}
	for _, line := range s.HostEventLines() {
		out = append(out, summaryItem{"idle", "Host", line})
	}
	if s.Planned != nil {
		out = append(out, summaryItem{"idle", "Planned", s.Planned.String()})
	}
	return out
}

// localBackupWarning returns a suffix for the backup summary if the backups are only on the data nodes' disks.
func localBackupWarning(s api.Status) string {
	if len(s.Backups.Disks) == 0 {
		return ""
	}
	var b strings.Builder
	for _, m := range s.Members {
		if !m.Reachable && slices.Contains(s.Backups.Disks, m.Name) {
			fmt.Fprintf(&b, "; the copy on %s is unreachable", m.Name)
		}
	}
	return b.String() + "; no off-site copy: pgha backup on STORE"
}

// endpoint is an address that clients connect to.
type endpoint struct {
	Address string
	Down    bool // its node is unreachable
}

func buildEndpoints(s api.Status, addresses []string) []endpoint {
	var out []endpoint
	for _, address := range addresses {
		parsed, err := netip.ParseAddrPort(address)
		isDown := func(m api.MemberStatus) bool { return !m.Reachable && m.Addr == parsed.Addr() }
		out = append(out, endpoint{address, err == nil && slices.ContainsFunc(s.Members, isDown)})
	}
	return out
}

func buildFailover(s api.Status, f gate.Failover) failoverView {
	how := api.FailoverNoun(f)
	if s.IsFromPassedDrill(f) {
		how += " in a drill that passed"
	}
	return failoverView{
		At: f.At, From: f.From, To: f.To, How: how, Total: formatMillis(f.Total()),
		Phases: layoutPhases([]string{"detect", "fence", "admit", "promote", "route"},
			[]time.Duration{f.Detect, f.Fence, f.Admit, f.Promote, f.Route}),
	}
}

func buildMember(s api.Status, m api.MemberStatus, commands prose.CommandFinder, now time.Time) memberView {
	out := memberView{Name: m.Name, Role: "replica", Tone: "good", State: m.State}
	switch {
	case m.Role == cluster.RoleWitness:
		out.Role, out.State = "witness", "running"
	case m.Name == s.Leader:
		out.Role = "primary"
	case m.Postgres == "":
		out.Role = "data node"
	}
	switch {
	case !m.Reachable && m.Waiting != "":
		out.Tone, out.State = "warn", m.Waiting
	case !m.Reachable:
		out.Tone, out.State = "bad", "does not answer"
	case m.Waiting != "":
		out.Tone, out.State = "warn", "starting: "+m.Waiting
	case m.Maintenance != nil:
		out.Tone, out.State = "warn", "in maintenance"
	case len(m.Problems) > 0:
		out.Tone = "warn"
	}
	add := func(label, value string) {
		if value != "" {
			out.Facts = append(out.Facts, labeledValue{label, value})
		}
	}
	add("Address", m.Addr.String())
	if m.Role == cluster.RoleData && m.Reachable {
		if m.Timeline > 0 {
			add("Timeline", fmt.Sprint(m.Timeline))
		}
		if m.Name != s.Leader {
			add("Lag", formatLag(m))
		}
	}
	add("etcd", voteText(m))
	for _, c := range m.Children {
		add(childName(c.Name), childText(c))
	}
	add("pgha", m.Version)
	if m.Maintenance != nil {
		add("Maintenance", m.Maintenance.Reason)
	}
	for _, p := range m.Problems {
		out.Problems = append(out.Problems, commands.Split(p))
	}
	for _, c := range m.Certificates {
		out.Certificates = append(out.Certificates, buildCertificate(c, now))
	}
	return out
}

func childName(name string) string {
	switch name {
	case api.PartHAProxy:
		return "HAProxy"
	case api.PartPooler:
		return "PgBouncer"
	}
	return strings.ToUpper(name[:1]) + name[1:]
}

// childText describes a process's state and restart count.
func childText(c api.ChildReport) string {
	text := c.State
	if c.Reason != "" && c.State != running {
		text += ": " + c.Reason
	}
	switch c.Restarts {
	case 0:
	case 1:
		text += ", restarted once"
	default:
		text += fmt.Sprintf(", restarted %d times", c.Restarts)
	}
	return text
}

// buildCertificate describes a certificate, with a warning if its renewal is overdue.
func buildCertificate(c api.CertReport, now time.Time) certificateView {
	out := certificateView{Role: string(c.Role), Ends: formatDaysLeft(c.NotAfter.Sub(now)), Tone: "good", NotAfter: c.NotAfter}
	switch {
	case now.After(c.NotAfter):
		out.Tone = "bad"
	case now.After(c.RenewAt.Add(24 * time.Hour)):
		out.Tone = "warn"
	}
	return out
}

// actionButtons returns the currently available actions.
func actionButtons(s api.Status) []button {
	var out []button
	if s.Health == api.Unknown {
		return nil
	}
	isReplica := func(m api.MemberStatus) bool { return m.Reachable && m.Postgres == "replica" }
	if s.Leader != "" && slices.ContainsFunc(s.Members, isReplica) {
		out = append(out, button{"switchover", "Switch over"})
	}
	inMaintenance := ""
	for _, m := range s.Members {
		if m.Maintenance != nil {
			inMaintenance = m.Name
		}
	}
	if inMaintenance != "" {
		out = append(out, button{"maintenance-leave", "End maintenance of " + inMaintenance})
	} else {
		out = append(out, button{"maintenance-enter", "Maintenance"})
	}
	return append(out, button{"reload", "Reload config"})
}
