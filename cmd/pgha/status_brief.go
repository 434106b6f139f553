package main

import (
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ui/prose"
)

// completeCluster is the number of hosts from which on a failover is possible.
const completeCluster = 3

// printBriefStatus answers whether clients can write, whether the data is safe, and what to do. On a terminal, it leaves out what would
// push these answers off the screen: first the details, and then all remedies but the first.
func printBriefStatus(w screen, s api.Status) {
	answers := slices.Concat(w.labeled("", describeHealth(s)), writeLines(w, s), w.labeled("Data: ", describeData(s)), activityLines(w, s))
	var remedies [][]string
	for _, line := range s.ToDo {
		remedies = append(remedies, w.remedy(s, line))
	}
	remarks := slices.Concat(acknowledgeHint(w, s), w.optional("", s.FailoverSummary()))
	members, details := memberLines(s), detailLines(w, s)
	omitted := []string{"For the rest: pgha status --verbose"}
	fits := func(lines ...[]string) bool { return w.height == 0 || w.countRows(lines...) < w.height } // the prompt needs a row
	top := slices.Concat(answers, []string{describeToDo(s)}, slices.Concat(remedies...))
	switch {
	case fits(top, remarks, members, details):
		w.printLines(top, remarks, members, details)
	case fits(top, remarks, members, omitted):
		w.printLines(top, remarks, members, omitted)
	case fits(top, remarks, omitted):
		w.printLines(top, remarks, omitted)
	default:
		shown := append(answers, describeToDo(s))
		for i, lines := range remedies {
			if i > 0 && !fits(shown, lines, omitted) {
				// A last resort comes last, so the reader must learn that there is one. The verbose status would scroll it away.
				omitted = []string{fmt.Sprintf("This shows %d of %d steps. To read them all: pgha status | more", i, len(remedies))}
				break
			}
			shown = append(shown, lines...)
		}
		w.printLines(shown, omitted)
	}
}

func (s screen) optional(label, sentence string) []string {
	if sentence == "" {
		return nil
	}
	return s.labeled(label, sentence)
}

// describeHealth returns the first line, whose first word scripts read.
func describeHealth(s api.Status) string {
	text := s.Verdict
	silent := memberNames(s, isSilent)
	switch {
	case s.Health == api.Healthy:
		text = "any one host can fail"
	case s.Health != api.Degraded:
	case len(silent) == 0 && len(joiningNames(s)) > 0:
		text = "the join of " + api.AndList(joiningNames(s)) + " is not complete"
	case isSettingUp(s):
		text = describeSetUp(s)
	case len(silent) == 1:
		text = silent[0] + " does not answer" + describeIndispensable(s)
	case len(silent) > 1:
		text = api.AndList(silent) + " do not answer" + describeIndispensable(s)
	case s.Survives && len(s.ToDo) > 0:
		text = "something needs attention, but any one host can fail"
	}
	return strings.ToUpper(s.Health.String()) + ": " + text
}

// isSilent reports whether the member does not answer, other than during its join.
func isSilent(m api.MemberStatus) bool { return !m.Reachable && m.Waiting == "" }

// isSettingUp reports whether hosts are missing, and all others work.
func isSettingUp(s api.Status) bool {
	return s.Leader != "" && len(s.Members) < completeCluster && !slices.ContainsFunc(s.Members, isSilent)
}

func joiningNames(s api.Status) []string {
	return memberNames(s, func(m api.MemberStatus) bool { return !m.Reachable && m.Waiting != "" })
}

func describeSetUp(s api.Status) string {
	verb := "are"
	if len(s.Members) == 1 {
		verb = "is"
	}
	return fmt.Sprintf("%d of %d hosts %s set up, so there is no failover yet", len(s.Members), completeCluster, verb)
}

// describeIndispensable continues a sentence with the hosts whose loss the cluster would not survive.
func describeIndispensable(s api.Status) string {
	uncovered := s.Conditions.With(api.CodeNodeLossUncovered)
	names := memberNames(s, func(m api.MemberStatus) bool { return m.Reachable && len(uncovered.On(m.Name)) > 0 })
	if len(names) == 0 {
		return ""
	}
	return ", so " + api.AndList(names) + " must not fail now"
}

func memberNames(s api.Status, matches func(api.MemberStatus) bool) (names []string) {
	for _, m := range s.Members {
		if matches(m) {
			names = append(names, m.Name)
		}
	}
	return names
}

// writeLines says whether clients can write. The verdict of an outage says that itself.
func writeLines(w screen, s api.Status) []string {
	answer := prose.AnswerWrites(s)
	switch {
	case s.Health == api.Unknown, s.Health == api.NoLeader && answer.Reason == "":
		return nil
	case s.Health == api.NoLeader:
		return w.labeled("", answer.Reason+".")
	case answer.Class == "yes":
		return []string{answer.Headline + "."}
	}
	return w.labeled("", answer.Headline+". "+answer.Reason+".")
}

func describeData(s api.Status) string {
	dataNodes := memberNames(s, func(m api.MemberStatus) bool { return m.Role == cluster.RoleData })
	isIntact := len(s.Promise.Weakened) == 0 && !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Data.IsDamaged() })
	switch {
	case isIntact && s.Promise.Holds && s.Promise.Mode == "sync" && !s.Promise.AtRisk:
		return "safe; " + s.Promise.Text
	case isIntact && isSettingUp(s) && len(dataNodes) == 1:
		return "on " + s.Leader + " alone, until a second data node has joined"
	}
	return s.Promise.DataText()
}

func activityLines(w screen, s api.Status) (lines []string) {
	for _, line := range s.OperationLines() {
		lines = append(lines, w.labeled("Running: ", line)...)
	}
	if s.Detached {
		lines = append(lines, "This is a DETACHED CLUSTER, cloned from "+s.Cluster+".")
	}
	return append(lines, w.optional("This node is starting: ", s.Waiting)...)
}

func describeToDo(s api.Status) string {
	switch {
	case len(s.ToDo) == 0 && s.Health == api.Healthy:
		return "What to do: Nothing."
	case len(s.ToDo) == 0:
		return "What to do: pgha doctor looks for the cause."
	case len(joiningNames(s)) > 0 && s.Health == api.Degraded:
		return "What to do: wait if the join is still running. Otherwise:"
	case isSettingUp(s) && s.JoinTokens > 0:
		return "What to do: run the join commands that you have on the other hosts. Otherwise:"
	}
	return "What to do:"
}

// memberLines begins with an empty line.
func memberLines(s api.Status) []string {
	if len(s.Members) == 0 {
		return nil
	}
	var text strings.Builder
	t := newTable(&text)
	for _, m := range s.Members {
		fmt.Fprintf(t, "\n%s\t%s\t%s", m.Name, m.Addr, api.Printable(describeMember(m, s.Promise.Mode == "sync")))
	}
	_ = t.Flush() // a strings.Builder accepts everything
	return strings.Split(text.String(), "\n")
}

func describeMember(m api.MemberStatus, isSynchronous bool) string {
	var words []string
	switch {
	case m.Role == cluster.RoleWitness:
		words = []string{"witness"}
	case m.Postgres != "":
		words = []string{m.Postgres}
	}
	if m.Remote {
		words = append(words, "in the remote site "+m.Site)
	}
	switch state := m.StateText(); {
	case state != "running" && state != "streaming":
		words = append(words, state)
	case m.Postgres != api.Replica:
	case m.Sync:
		words = append(words, "in sync")
	case isSynchronous && !m.Remote:
		words = append(words, "not in sync")
	case m.ReplayLag() >= 0:
		words = append(words, m.LagText()+" behind")
	}
	return strings.Join(words, ", ")
}

// detailLines begins with an empty line.
func detailLines(w screen, s api.Status) []string {
	lines := []string{""}
	add := func(label, sentence string) {
		lines = append(lines, w.optional(fmt.Sprintf("%-11s", label), sentence)...)
	}
	add("Connect", describeAddress(s))
	if s.Leader != "" {
		add("Backups", describeBackups(s))
	}
	if address := pageAddress(s); address != "" {
		add("Web", address+" (to log in: pgha page)")
	}
	if s.Undo != nil {
		add("Restored", s.Undo.String())
	}
	for _, line := range s.HostEventLines() {
		add("Host", line)
	}
	if s.Planned != nil {
		add("Planned", s.Planned.String()+" (pgha switchover --cancel)")
	}
	if s.Health == api.Healthy {
		add("Checklist", describeChecklist(s.Checklist))
	}
	add("More", "pgha status --verbose")
	return lines
}

// describeChecklist returns "" unless items are open.
func describeChecklist(c api.Checklist) string {
	if len(c.Open()) == 0 {
		return ""
	}
	return c.Summary() + " before production (to see the rest: pgha doctor)"
}

// describeAddress returns where applications connect to write.
func describeAddress(s api.Status) string {
	for _, f := range s.Floating {
		if f.Holder != "" {
			return f.ReadWrite
		}
	}
	return strings.ReplaceAll(formatEndpoints(s.ReadWrite, s.Members), "  ", " or ")
}

func describeBackups(s api.Status) string {
	b := s.Backups
	switch {
	case b == nil || !b.On:
		return b.OffText()
	case b.LastFull == nil || b.Last == nil:
		return "the first one is not complete yet"
	}
	last := fmt.Sprintf("last %s backup %s ago", b.Last.Kind(), api.Age(s.At.Sub(b.Last.Ended)))
	if len(b.Disks) > 0 {
		return last + ", on these hosts only"
	}
	return last + ", off-site"
}

// pageAddress returns the address of the primary's web page, or else that of the node that was asked.
func pageAddress(s api.Status) string {
	for _, name := range []string{s.Leader, s.SeenBy} {
		if i := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == name && m.API != "" }); i >= 0 {
			return "https://" + s.Members[i].API
		}
	}
	return ""
}
