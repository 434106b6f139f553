package api

import (
	"cmp"
	"slices"
	"strings"

	"pgha/internal/base/reasons"
)

// Severity is the urgency of a [Condition].
type Severity string

// Severities. A cluster with only notes is healthy.
const (
	SeverityNote     Severity = "note"
	SeverityWarning  Severity = "warning"
	SeverityCritical Severity = "critical"
)

// Condition is one fact about the cluster or a node that needs an operator's attention. The task notify-exchange sends conditions
// in its request, so it must keep a new field from older nodes.
type Condition struct {
	Code     Code     `json:"code"`
	Severity Severity `json:"severity"`
	Node     string   `json:"node,omitempty"` // empty for the whole cluster
	// Subject tells conditions of one code and node apart. It must not change while the condition lasts.
	Subject string `json:"subject,omitempty"`
	Message string `json:"message"`
	Remedy  string `json:"remedy,omitempty"`
	// Command is set if one shell command, run by root on Node, repairs the cause. Remedy then ends with it.
	Command string `json:"command,omitempty"`
	// Text is the line in the status, if that is not "message: remedy". Several conditions may share one line.
	Text string `json:"text,omitempty"`
	// BlocksWrites is set on the primary while clients cannot commit.
	BlocksWrites bool `json:"blocks_writes,omitempty"`
	// Reason is set if code must tell this condition from others with the same Code. Test it with [Condition.HasReason].
	Reason reasons.Reason `json:"reason,omitempty"`
	// Involved lists, with commas, the things in Message that code looks for: the directory of [CodeDiskLow], the members that may
	// run out of WAL in [CodeReplicationSlots], and the [SessionHolder] or [PreparedHolder] of [CodeLockQueue] and [CodeVacuumHeldBack].
	// Unlike Subject, it may change while the condition lasts. It is no slice, so that conditions stay comparable.
	Involved string `json:"involved,omitempty"`
}

// New returns a condition with the code's default severity.
func (c Code) New(message, remedy string) Condition {
	return Condition{Code: c, Severity: c.Severity(), Message: message, Remedy: remedy}
}

// On sets the affected node.
func (c Condition) On(node string) Condition { c.Node = node; return c }

// About sets the subject.
func (c Condition) About(subject string) Condition { c.Subject = subject; return c }

// Involving adds names to Involved. It ignores empty ones.
func (c Condition) Involving(names ...string) Condition {
	all := slices.DeleteFunc(append([]string{c.Involved}, names...), func(name string) bool { return name == "" })
	c.Involved = strings.Join(all, ",")
	return c
}

// Involves reports whether name is listed in Involved.
func (c Condition) Involves(name string) bool {
	if c.Involved == "" {
		return c.legacyInvolves(name)
	}
	return strings.Contains(","+c.Involved+",", ","+name+",") // a path may contain commas itself
}

// HasReason reports whether the condition has the reason r.
func (c Condition) HasReason(r reasons.Reason) bool {
	return cmp.Or(c.Reason, LegacyReason(c.Message)) == r
}

// ShownAs sets the line in the status.
func (c Condition) ShownAs(text string) Condition { c.Text = text; return c }

// CriticalIf raises the severity if critical is true.
func (c Condition) CriticalIf(critical bool) Condition {
	if critical {
		c.Severity = SeverityCritical
	}
	return c
}

// Key identifies the condition over time, while its severity and message may change.
func (c Condition) Key() string { return string(c.Code) + "/" + c.Node + "/" + c.Subject }

// String returns the line that status shows.
func (c Condition) String() string { return cmp.Or(c.Text, c.Message+Because(c.Remedy)) }

// Conditions is a list of conditions in display order.
type Conditions []Condition

// With returns the conditions that have one of the codes.
func (c Conditions) With(codes ...Code) Conditions {
	return slices.DeleteFunc(slices.Clone(c), func(condition Condition) bool { return !slices.Contains(codes, condition.Code) })
}

// On returns the conditions of one node.
func (c Conditions) On(node string) Conditions {
	return slices.DeleteFunc(slices.Clone(c), func(condition Condition) bool { return condition.Node != node })
}

// Has reports whether a condition has the code.
func (c Conditions) Has(code Code) bool { return len(c.With(code)) > 0 }

// Lines renders the conditions for the fields to_do and problems. A shared line appears once.
func (c Conditions) Lines() (lines []string) {
	for _, condition := range c {
		if line := condition.String(); !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return lines
}

// Merged returns one condition per key, with the messages of all and the highest severity. The result is never nil.
func (c Conditions) Merged() Conditions {
	out := Conditions{}
	for _, condition := range c {
		i := slices.IndexFunc(out, func(o Condition) bool { return o.Key() == condition.Key() })
		if i < 0 {
			out = append(out, condition)
			continue
		}
		if out[i].Message != condition.Message {
			out[i].Message += "; " + condition.Message
			out[i].Reason = cmp.Or(out[i].Reason, condition.Reason)
			out[i] = out[i].Involving(condition.Involved)
		}
		if condition.Severity == SeverityCritical || out[i].Severity == SeverityNote {
			out[i].Severity = condition.Severity
		}
	}
	return out
}

// WriteBlocker returns the first condition that keeps clients from committing.
func (c Conditions) WriteBlocker() (Condition, bool) {
	if i := slices.IndexFunc(c, func(condition Condition) bool { return condition.BlocksWrites }); i >= 0 {
		return c[i], true
	}
	return Condition{}, false
}
