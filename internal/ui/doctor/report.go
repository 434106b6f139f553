package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Severity says how soon a finding wants a hand.
type Severity int

// Severities, from the least to the worst.
const (
	Fine Severity = iota
	// Note is good to know, and nothing has to be done.
	Note
	// Warning wants to be mended at the next opportunity.
	Warning
	// CannotTell is for a check that could not be made.
	CannotTell
	// Critical wants a hand now: clients are not served, data is at risk, or the next
	// fault would do that.
	Critical
)

var severityNames = [...]string{"fine", "note", "warning", "cannot tell", "critical"}

// String names the severity.
func (s Severity) String() string { return severityNames[s] }

// MarshalText writes the severity's name.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText reads what MarshalText wrote.
func (s *Severity) UnmarshalText(b []byte) error {
	i := slices.Index(severityNames[:], string(b))
	if i < 0 {
		return fmt.Errorf("decode severity: %q is unknown", b)
	}
	*s = Severity(i)
	return nil
}

// ExitCode is the exit status of pgha doctor for the worst finding: 0 fine (or a
// note), 1 a warning, 2 critical, 3 something could not be told.
func (s Severity) ExitCode() int {
	return [...]int{0, 0, 1, 3, 2}[s]
}

// Finding is what a check has found on some nodes, or of the cluster.
type Finding struct {
	ID       string   `json:"id"` // of the check, for Explain
	Severity Severity `json:"severity"`
	Nodes    []string `json:"nodes,omitempty"` // none: the whole cluster
	Found    string   `json:"found"`
	Why      string   `json:"why"`
	// Command mends it, or says in words what does. It is to be run on the nodes of
	// On, or on any node if there are none.
	Command string   `json:"command,omitempty"`
	On      []string `json:"on,omitempty"`
	// Follows is the id of another finding that explains this one.
	Follows string `json:"follows,omitempty"`
	// NotMade are the ids of checks that could not be made.
	NotMade []string `json:"not_made,omitempty"`

	after []string // ids of findings that would explain it
}

// Passed is a check that has found nothing.
type Passed struct {
	ID    string   `json:"id"`
	Looks string   `json:"looks"` // at what
	Nodes []string `json:"nodes,omitempty"`
}

// Report is a whole examination.
type Report struct {
	Cluster  string        `json:"cluster"`
	SeenBy   string        `json:"seen_by"`
	At       time.Time     `json:"at"`
	Took     time.Duration `json:"took"` // nanoseconds
	Worst    Severity      `json:"worst"`
	Findings []Finding     `json:"findings"` // the worst first
	Passed   []Passed      `json:"passed"`
}

// Count returns how many findings have a severity, those that follow from others
// left out.
func (r Report) Count(s Severity) int {
	n := 0
	for _, f := range r.Findings {
		if f.Severity == s && f.Follows == "" {
			n++
		}
	}
	return n
}

// arrange joins findings that differ in their node alone, marks what follows from
// something else, and puts the worst first, in the order of the checks.
func arrange(found []Finding) []Finding {
	out := []Finding{}
	for _, f := range found {
		i := slices.IndexFunc(out, func(o Finding) bool {
			return o.ID == f.ID && o.Severity == f.Severity && o.Found == f.Found && o.Command == f.Command && len(f.Nodes) > 0
		})
		if i < 0 {
			out = append(out, f)
			continue
		}
		out[i].Nodes = append(out[i].Nodes, f.Nodes...)
		out[i].On = append(out[i].On, f.On...)
	}
	for i, f := range out {
		for _, cause := range f.after {
			if slices.ContainsFunc(out, func(o Finding) bool { return o.ID == cause && o.Severity >= max(Warning, f.Severity) && o.concerns(f) }) {
				out[i].Follows = cause
				break
			}
		}
	}
	out = joinUnread(out)
	slices.SortStableFunc(out, func(a, b Finding) int { return cmp.Compare(b.Severity, a.Severity) })
	return out
}

// joinUnread makes one finding of all that could not be read on a node for the same
// cause: on a host that is overloaded that is much.
func joinUnread(found []Finding) []Finding {
	var out []Finding
	for _, f := range found {
		i := slices.IndexFunc(out, func(o Finding) bool {
			return f.ID == checkUnread && o.ID == f.ID && o.Follows == f.Follows && slices.Equal(o.Nodes, f.Nodes)
		})
		if i < 0 {
			out = append(out, f)
			continue
		}
		out[i].Found += "; " + f.Found
		out[i].NotMade = append(out[i].NotMade, f.NotMade...)
	}
	for i := range out {
		if n := len(out[i].NotMade); n > 0 {
			out[i].Found = fmt.Sprintf("%s not made, for this cannot be read: %s", number(n, "check was", "checks were"), out[i].Found)
		}
	}
	return out
}

// number writes how many there are of something.
func number(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// concerns tells whether two findings can have to do with each other: one is of the
// cluster, or they are of the same node.
func (f Finding) concerns(g Finding) bool {
	return len(f.Nodes) == 0 || len(g.Nodes) == 0 || slices.ContainsFunc(f.Nodes, func(n string) bool { return slices.Contains(g.Nodes, n) })
}

// list writes names as "a, b and c".
func list(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " and " + names[last]
}
