package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// Check is one diagnostic rule with its documentation.
type Check struct {
	ID      string
	Group   string
	Subject string // short description
	Impact  string // why a failure matters
	Remedy  string // general repair advice

	needs    []string // required fact sources
	dataOnly bool     // skip witnesses
	causes   []string // checks whose findings can explain this check's

	// Exactly one is set: node runs once per node, cluster once in total, and each of the conditions becomes a finding.
	node       func(*Observation, *Facts) verdict
	cluster    func(*Observation) verdict
	conditions func(*Observation) api.Conditions
}

// verdict is the result of a check. The zero value means that it passed.
type verdict struct {
	severity  Severity
	message   string
	command   string
	runOnNode bool
}

func note(message, command string) verdict     { return verdict{Note, message, command, false} }
func warn(message, command string) verdict     { return verdict{Warning, message, command, false} }
func critical(message, command string) verdict { return verdict{Critical, message, command, false} }

// onNode marks the command as having to run on the affected node.
func (v verdict) onNode() verdict {
	v.runOnNode = true
	return v
}

// combine joins the messages of several verdicts, and takes severity and command from the worst.
func combine(vs ...verdict) verdict {
	var out verdict
	var messages []string
	for _, v := range vs {
		if v.severity == OK {
			continue
		}
		messages = append(messages, v.message)
		if v.severity > out.severity {
			out = v
		}
	}
	out.message = strings.Join(messages, "; ")
	return out
}

// Checks returns all checks, in the order in which findings are shown.
func Checks() []Check {
	return slices.Concat(clusterChecks, postgresChecks, adviceChecks, statusChecks, backupChecks, recoveryChecks, dependencyChecks,
		durabilityChecks, networkChecks, certificateChecks, hostChecks, systemChecks)
}

// Find returns a check by its id.
func Find(id string) (Check, error) {
	for _, c := range Checks() {
		if c.ID == id {
			return c, nil
		}
	}
	return Check{}, fmt.Errorf("there is no check %q: pgha doctor explain lists them", id)
}

// Evaluate runs all checks. It is pure: the same observation gives the same report.
func Evaluate(o *Observation) Report {
	r := Report{Cluster: o.Cluster, SeenBy: o.LocalNode, At: o.At, Passed: []Passed{}, Checklist: o.Status.Checklist}
	var findings []Finding
	unread := map[[2]string][]string{} // skipped checks by node and source
	names := slices.Sorted(maps.Keys(o.Nodes))
	for _, c := range Checks() {
		var passedNodes []string
		ran, passed := false, true
		record := func(v verdict, nodes ...string) {
			ran = true
			if v.severity == OK {
				passedNodes = append(passedNodes, nodes...)
				return
			}
			passed = false
			findings = append(findings, c.finding(v, nodes))
		}
		switch {
		case c.conditions != nil:
			ran = o.Down == nil
			for _, condition := range c.conditions(o) {
				record(render(condition), condition.Node)
			}
		case c.cluster != nil && (o.Down == nil || c.ID == checkDaemon):
			v := c.cluster(o)
			for _, name := range names {
				if src := o.Nodes[name].firstUnread(c.needs); src != "" && v.severity == OK {
					unread[[2]string{name, src}] = append(unread[[2]string{name, src}], c.ID)
					passed = false
				}
			}
			record(v)
		case c.cluster != nil: // skipped: the daemon is down, which is its own finding
		default:
			for _, name := range names {
				f := o.Nodes[name]
				if c.dataOnly && f.Role != cluster.RoleData {
					continue
				}
				if src := f.firstUnread(c.needs); src != "" {
					unread[[2]string{name, src}] = append(unread[[2]string{name, src}], c.ID)
					passed = false
					continue
				}
				record(c.node(o, f), name)
			}
		}
		if ran && passed {
			r.Passed = append(r.Passed, Passed{ID: c.ID, Looks: c.Subject, Nodes: passedNodes})
		}
	}
	r.Findings = mergeFindings(append(findings, unreadFindings(o, unread)...))
	for _, f := range r.Findings {
		r.Worst = max(r.Worst, f.Severity)
	}
	return r
}

func (c Check) finding(v verdict, nodes []string) Finding {
	f := Finding{ID: c.ID, Severity: v.severity, Nodes: nodes, Found: v.message, Why: c.Impact, Command: v.command, causes: c.causes}
	if v.runOnNode {
		f.On = slices.Clone(nodes)
	}
	return f
}

// sourceCauses are the findings that explain why a source cannot be read.
var sourceCauses = map[string][]string{
	srcPgha: {checkDaemon}, srcFirewall: {checkDaemon}, srcRepository: {checkDaemon}, srcSettings: {checkDaemon, checkPostgres},
	srcPostgres: {checkPostgres, checkProcesses}, srcProxy: {checkProcesses},
	srcPrograms: {checkDaemon, checkConfig},
}

// unreadFindings returns a finding for each node and source that could not be read.
func unreadFindings(o *Observation, unread map[[2]string][]string) []Finding {
	c, _ := Find(checkUnread)
	keys := slices.SortedFunc(maps.Keys(unread), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) })
	var out []Finding
	for _, k := range keys {
		label := k[1]
		if label == srcRepository { // older nodes send this key, so it cannot be reworded
			label = "the backup repository"
		}
		f := c.finding(verdict{severity: Unknown, message: fmt.Sprintf("%s (%s)", label, o.Nodes[k[0]].Unread[k[1]])}, []string{k[0]})
		if o.Nodes[k[0]].Unread[k[1]] == timeoutReason {
			f.Command = "the check timed out; run it again: pgha doctor"
		}
		f.NotMade = unread[k]
		f.causes = append([]string{checkLoad}, sourceCauses[k[1]]...)
		out = append(out, f)
	}
	return out
}

// firstUnread returns the first of the sources that could not be read, or "".
func (f *Facts) firstUnread(sources []string) string {
	for _, s := range sources {
		if _, ok := f.Unread[s]; ok {
			return s
		}
	}
	return ""
}
