package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"pgha/api"
)

// Severity is the urgency of a finding.
type Severity int

// Severities in ascending order.
const (
	OK Severity = iota
	// Note is informational and needs no action.
	Note
	// Warning should be repaired at the next opportunity.
	Warning
	// Unknown means that a check could not run.
	Unknown
	// Critical needs immediate action: clients are not served or data is at risk, now or after the next fault.
	Critical
)

var severityNames = [...]string{"fine", "note", "warning", "cannot tell", "critical"}

// String returns the severity's name.
func (s Severity) String() string { return severityNames[s] }

// MarshalText writes the severity's name.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText parses a severity's name.
func (s *Severity) UnmarshalText(b []byte) error {
	i := slices.Index(severityNames[:], string(b))
	if i < 0 {
		return fmt.Errorf("decode severity: %q is unknown", b)
	}
	*s = Severity(i)
	return nil
}

// ExitCode returns the exit status of pgha doctor: 0 for OK or Note, 1 for Warning, 2 for Critical, 3 for Unknown.
func (s Severity) ExitCode() int {
	return [...]int{0, 0, 1, 3, 2}[s]
}

// Finding is a problem that a check found on some nodes or in the cluster.
type Finding struct {
	ID       string   `json:"id"` // of the check, for Explain
	Severity Severity `json:"severity"`
	Nodes    []string `json:"nodes,omitempty"` // empty for the whole cluster
	Found    string   `json:"found"`
	Why      string   `json:"why"`
	// Command is the repair, as a command or as instructions. It must run on the nodes in On, or on any node if On is empty.
	Command string   `json:"command,omitempty"`
	On      []string `json:"on,omitempty"`
	// Follows is the id of another finding that explains this one.
	Follows string `json:"follows,omitempty"`
	// NotMade lists the IDs of the checks that were skipped.
	NotMade []string `json:"not_made,omitempty"`

	causes []string // IDs of possible root causes
}

// Passed is a check without findings.
type Passed struct {
	ID    string   `json:"id"`
	Looks string   `json:"looks"` // the check's subject
	Nodes []string `json:"nodes,omitempty"`
}

// Report is the result of all checks.
type Report struct {
	Cluster  string        `json:"cluster"`
	SeenBy   string        `json:"seen_by"`
	At       time.Time     `json:"at"`
	Took     time.Duration `json:"took"` // nanoseconds
	Worst    Severity      `json:"worst"`
	Findings []Finding     `json:"findings"` // the worst first
	Passed   []Passed      `json:"passed"`
	// Checklist is that of the status. It has no effect on Worst.
	Checklist api.Checklist `json:"checklist,omitempty"`
}

// Count returns the number of findings with the severity, excluding consequences of other findings.
func (r Report) Count(s Severity) int {
	n := 0
	for _, f := range r.Findings {
		if f.Severity == s && f.Follows == "" {
			n++
		}
	}
	return n
}

// mergeFindings merges findings that differ only in their node, links consequences to their causes, and sorts by descending
// severity, then by check order.
func mergeFindings(findings []Finding) []Finding {
	out := []Finding{}
	for _, f := range findings {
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
		for _, cause := range f.causes {
			if slices.ContainsFunc(out,
				func(o Finding) bool { return o.ID == cause && o.Severity >= max(Warning, f.Severity) && o.overlaps(f) }) {
				out[i].Follows = cause
				break
			}
		}
	}
	out = mergeUnread(out)
	slices.SortStableFunc(out, func(a, b Finding) int { return cmp.Compare(b.Severity, a.Severity) })
	return out
}

// mergeUnread merges a node's unread sources with the same cause into one finding, because an overloaded host has many.
func mergeUnread(findings []Finding) []Finding {
	var out []Finding
	for _, f := range findings {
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
			out[i].Found = fmt.Sprintf("%s skipped because these sources cannot be read: %s",
				formatCount(n, "check was", "checks were"), out[i].Found)
		}
	}
	return out
}

func formatCount(n int, singular, plural string) string {
	if n == 1 {
		return "1 " + singular
	}
	return fmt.Sprintf("%d %s", n, plural)
}

// overlaps reports whether two findings share a node, or either applies to the whole cluster.
func (f Finding) overlaps(g Finding) bool {
	return len(f.Nodes) == 0 || len(g.Nodes) == 0 ||
		slices.ContainsFunc(f.Nodes, func(n string) bool { return slices.Contains(g.Nodes, n) })
}
