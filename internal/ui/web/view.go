package web

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
)

// view is the first page: what a person wants to know, in the order in which it is
// wanted.
type view struct {
	Cluster, SeenBy string
	At              time.Time
	Health          string // a class: healthy, degraded, no-leader or unknown
	Headline        string
	Verdict         string
	Facts           []fact
	ToDo            []advice
	Pictures        []picture
	ReadWrite       []string
	ReadOnly        []string
	Charts          []chart
	Failovers       []failover
	Events          []api.Event
	Members         []member
	Buttons         []button
	Examines        bool // there is a page that examines the nodes
}

// fact answers one question about the cluster.
type fact struct {
	Tone, Label, Text string
}

type failover struct {
	At       time.Time
	From, To string
	How      string
	Total    string
	Phases   []phase
}

type member struct {
	Name, Role, Tone, State string
	Facts                   []pair
	Problems                [][]bit
	Certificates            []certificate
}

type pair struct{ Label, Value string }

type certificate struct {
	Role, Ends, Tone string
	NotAfter         time.Time
}

// button leads to the page that asks before anything is done.
type button struct{ Path, Text string }

func class(h api.Health) string { return strings.ReplaceAll(h.String(), " ", "-") }

func headline(h api.Health) string {
	switch h {
	case api.Healthy:
		return "Healthy"
	case api.Degraded:
		return "Degraded"
	case api.NoLeader:
		return "No primary"
	}
	return "Cannot tell"
}

// viewOf says all that the page shows. It is pure.
func viewOf(s api.Status, events []api.Event, h []api.Sample, now time.Time) view {
	var names []string
	for _, m := range s.Members {
		names = append(names, m.Name)
	}
	v := view{
		Cluster: s.Cluster, SeenBy: s.SeenBy, At: s.At, Health: class(s.Health), Headline: headline(s.Health), Verdict: sentence(s.Verdict),
		Facts: facts(s), ReadWrite: s.ReadWrite, ReadOnly: s.ReadOnly, Events: events, Buttons: buttons(s), Charts: charts(h),
	}
	for _, t := range s.ToDo {
		a := advice{Text: bits(t, names)}
		if i := slices.IndexFunc(s.Conditions, func(c api.Condition) bool { return c.String() == t }); i >= 0 {
			a.Severity = s.Conditions[i].Severity
		}
		v.ToDo = append(v.ToDo, a)
	}
	if len(s.Members) > 0 {
		v.Pictures = []picture{draw(s, true), draw(s, false)}
	}
	if s.Gate != nil {
		for _, f := range s.Gate.Failovers {
			v.Failovers = append(v.Failovers, failoverOf(f))
		}
	}
	for _, m := range s.Members {
		v.Members = append(v.Members, memberOf(s, m, names, now))
	}
	return v
}

// advice is a line of the to-do list, with the severity of its condition if it has one.
type advice struct {
	Severity api.Severity
	Text     []bit
}

// sentence writes a message as one. What begins with a name stays small.
func sentence(text string) string {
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

// facts say whether clients can write, and whether data is at risk.
func facts(s api.Status) []fact {
	writes := fact{"bad", "Writes", "nobody can write"}
	switch g := s.Gate; {
	case s.Health == api.Unknown:
		writes = fact{"idle", "Writes", "not known here"}
	case s.Leader == "":
	case g != nil && !g.Unknown && !g.Open:
		writes.Text = fmt.Sprintf("%s is the primary, and its gate is shut: %s", s.Leader, g.Why)
	case g != nil && g.Unknown:
		writes = fact{"warn", "Writes", fmt.Sprintf("%s is the primary; its pgha does not answer", s.Leader)}
	default:
		writes = fact{"good", "Writes", s.Leader + " takes them"}
	}
	data := fact{"good", "Data", s.Promise.Text}
	switch {
	case s.Promise.AtRisk:
		data = fact{"bad", "Data at risk", s.Promise.Text}
	case !s.Promise.Holds:
		data.Tone = "warn"
	}
	out := []fact{writes}
	if s.Promise.Text != "" {
		out = append(out, data)
	}
	if s.Waiting != "" {
		out = append(out, fact{"warn", "This node", "is starting: " + s.Waiting})
	}
	if lines := s.Backups.Lines(s.At); len(lines) > 0 {
		tone := "good"
		if s.Backups.LastFull == nil || len(s.Backups.Conditions(s.At)) > 0 {
			tone = "warn"
		}
		out = append(out, fact{tone, "Backups", lines[0]})
		if c := s.Backups.Check; s.Backups.LastFull != nil {
			tone := "good"
			if c == nil || c.Problem != "" || c.FilesOnly != "" {
				tone = "warn"
			}
			out = append(out, fact{tone, "Restore check", s.Backups.CheckText()})
		}
	}
	if s.Planned != nil {
		out = append(out, fact{"idle", "Planned", s.Planned.String()})
	}
	return out
}

func failoverOf(f gate.Failover) failover {
	how := "failover"
	if f.Detect == 0 && f.Fence == 0 {
		how = "switchover" // nobody had to wait for a promise
	}
	return failover{
		At: f.At, From: f.From, To: f.To, How: how, Total: milliseconds(f.Total()),
		Phases: phases([]string{"detect", "fence", "admit", "promote", "route"}, []time.Duration{f.Detect, f.Fence, f.Admit, f.Promote, f.Route}),
	}
}

func memberOf(s api.Status, m api.MemberStatus, names []string, now time.Time) member {
	out := member{Name: m.Name, Role: "replica", Tone: "good", State: m.State}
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
			out.Facts = append(out.Facts, pair{label, value})
		}
	}
	add("Address", m.Addr.String())
	if m.Role == cluster.RoleData && m.Reachable {
		if m.Timeline > 0 {
			add("Timeline", fmt.Sprint(m.Timeline))
		}
		if m.Name != s.Leader {
			add("Lag", lag(m))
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
		out.Problems = append(out.Problems, bits(p, names))
	}
	for _, c := range m.Certificates {
		out.Certificates = append(out.Certificates, certificateOf(c, now))
	}
	return out
}

func childName(name string) string {
	if name == "haproxy" {
		return "HAProxy"
	}
	return strings.ToUpper(name[:1]) + name[1:]
}

// childText says how a process is, and how often it had to be started again.
func childText(c api.ChildReport) string {
	text := c.State
	if c.Reason != "" && c.State != "running" {
		text += ": " + c.Reason
	}
	switch c.Restarts {
	case 0:
	case 1:
		text += ", started again once"
	default:
		text += fmt.Sprintf(", started again %d times", c.Restarts)
	}
	return text
}

// certificateOf warns of one that should have been renewed.
func certificateOf(c api.CertReport, now time.Time) certificate {
	out := certificate{Role: string(c.Role), Ends: days(c.NotAfter.Sub(now)), Tone: "good", NotAfter: c.NotAfter}
	switch {
	case now.After(c.NotAfter):
		out.Tone = "bad"
	case now.After(c.RenewAt.Add(24 * time.Hour)):
		out.Tone = "warn"
	}
	return out
}

// buttons are what can be asked for now.
func buttons(s api.Status) []button {
	var out []button
	if s.Health == api.Unknown {
		return nil
	}
	if s.Leader != "" {
		out = append(out, button{"switchover", "Switch over"})
	}
	resting := ""
	for _, m := range s.Members {
		if m.Maintenance != nil {
			resting = m.Name
		}
	}
	if resting != "" {
		out = append(out, button{"maintenance-leave", "End maintenance of " + resting})
	} else {
		out = append(out, button{"maintenance-enter", "Maintenance"})
	}
	return append(out, button{"reload", "Reload"})
}
