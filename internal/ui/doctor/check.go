package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"pgha/internal/model/cluster"
)

// Check looks at one thing.
type Check struct {
	ID    string
	Group string
	Looks string // at what, in a few words
	Why   string // it matters
	Mend  string // how it is mended in general

	needs []string // sources of a node's facts
	data  bool     // it looks at data nodes alone
	after []string // ids of findings that explain one of this

	// One of these decides: of a node by its facts, or of the cluster.
	node    func(*Observation, *Facts) verdict
	cluster func(*Observation) verdict
}

// verdict is what a check says. The zero verdict is that all is fine.
type verdict struct {
	severity Severity
	found    string
	command  string
	there    bool // the command is for the node itself
}

func note(found, command string) verdict     { return verdict{Note, found, command, false} }
func warn(found, command string) verdict     { return verdict{Warning, found, command, false} }
func critical(found, command string) verdict { return verdict{Critical, found, command, false} }

// on says that the command is to be run on the node that the verdict is about.
func (v verdict) on() verdict {
	v.there = true
	return v
}

// all makes one verdict of several: the worst says what to do, and each what it
// has found.
func all(vs ...verdict) verdict {
	var out verdict
	var found []string
	for _, v := range vs {
		if v.severity == Fine {
			continue
		}
		found = append(found, v.found)
		if v.severity > out.severity {
			out = v
		}
	}
	out.found = strings.Join(found, "; ")
	return out
}

// Checks returns all checks, in the order in which findings are shown.
func Checks() []Check {
	return slices.Concat(clusterChecks, postgresChecks, statusChecks, backupChecks, recoveryChecks, successorChecks, promiseChecks,
		networkChecks, certificateChecks, hostChecks, systemChecks)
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

// Judge makes all checks. It is pure: the same observation gives the same report.
func Judge(o *Observation) Report {
	r := Report{Cluster: o.Cluster, SeenBy: o.Here, At: o.At, Passed: []Passed{}}
	var found []Finding
	unread := map[[2]string][]string{} // node and source: the checks that were not made
	names := slices.Sorted(maps.Keys(o.Nodes))
	for _, c := range Checks() {
		var fine []string
		made, passed := false, true
		say := func(v verdict, nodes ...string) {
			made = true
			if v.severity == Fine {
				fine = append(fine, nodes...)
				return
			}
			passed = false
			found = append(found, c.finding(v, nodes))
		}
		switch {
		case c.cluster != nil && (o.Down == nil || c.ID == checkDaemon):
			v := c.cluster(o)
			for _, name := range names {
				if src := o.Nodes[name].missing(c.needs); src != "" && v.severity == Fine {
					unread[[2]string{name, src}] = append(unread[[2]string{name, src}], c.ID)
					passed = false
				}
			}
			say(v)
		case c.cluster != nil: // the finding about the daemon says that this host alone was looked at
		default:
			for _, name := range names {
				f := o.Nodes[name]
				if c.data && f.Role != cluster.RoleData {
					continue
				}
				if src := f.missing(c.needs); src != "" {
					unread[[2]string{name, src}] = append(unread[[2]string{name, src}], c.ID)
					passed = false
					continue
				}
				say(c.node(o, f), name)
			}
		}
		if made && passed {
			r.Passed = append(r.Passed, Passed{ID: c.ID, Looks: c.Looks, Nodes: fine})
		}
	}
	r.Findings = arrange(append(found, notMade(o, unread)...))
	for _, f := range r.Findings {
		r.Worst = max(r.Worst, f.Severity)
	}
	return r
}

func (c Check) finding(v verdict, nodes []string) Finding {
	f := Finding{ID: c.ID, Severity: v.severity, Nodes: nodes, Found: v.found, Why: c.Why, Command: v.command, after: c.after}
	if v.there {
		f.On = slices.Clone(nodes)
	}
	return f
}

// sourceCauses are the findings that explain why a source cannot be read.
var sourceCauses = map[string][]string{
	srcPgha: {checkDaemon}, srcFirewall: {checkDaemon}, srcStore: {checkDaemon}, srcSettings: {checkDaemon, checkPostgres},
	srcPostgres: {checkPostgres, checkChildren}, srcProxy: {checkChildren},
	srcPrograms: {checkDaemon, checkConfig},
}

// notMade makes a finding of each source of a node that could not be read.
func notMade(o *Observation, unread map[[2]string][]string) []Finding {
	c, _ := Find(checkUnread)
	keys := slices.SortedFunc(maps.Keys(unread), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) })
	var out []Finding
	for _, k := range keys {
		f := c.finding(verdict{severity: CannotTell, found: fmt.Sprintf("%s (%s)", k[1], o.Nodes[k[0]].Unread[k[1]])}, []string{k[0]})
		if o.Nodes[k[0]].Unread[k[1]] == tooLate {
			f.Command = "pgha doctor, once more: it was only too slow"
		}
		f.NotMade = unread[k]
		f.after = append([]string{checkLoad}, sourceCauses[k[1]]...)
		out = append(out, f)
	}
	return out
}

// missing returns the first source of some that could not be read, or "".
func (f *Facts) missing(sources []string) string {
	for _, s := range sources {
		if _, ok := f.Unread[s]; ok {
			return s
		}
	}
	return ""
}
