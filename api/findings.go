package api

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// AcknowledgeRequest silences the present findings of a code, or only the one with the subject.
type AcknowledgeRequest struct {
	Code    Code          `json:"code"`
	Subject string        `json:"subject,omitempty"`
	For     time.Duration `json:"for"` // 0 ends the acknowledgement
}

// Acknowledgement turns a finding into a note. It names no node, because findings follow the primary.
type Acknowledgement struct {
	Code     Code      `json:"code"`
	Subject  string    `json:"subject,omitempty"`
	Severity Severity  `json:"severity"` // of the finding at that time
	Until    time.Time `json:"until"`
}

// Covers reports whether the acknowledgement applies to c. That of a warning does not cover a finding that has become critical.
func (a Acknowledgement) Covers(c Condition, now time.Time) bool {
	hasEscalated := c.Severity == SeverityCritical && a.Severity != SeverityCritical
	return a.Code == c.Code && c.HasSubject(a.Subject) && now.Before(a.Until) && !hasEscalated
}

// HasSubject reports whether subject selects the finding. That includes the subjects of pgha 0.5.0, which named the present holder.
func (c Condition) HasSubject(subject string) bool {
	hasHolder := c.Code == CodeLockQueue || c.Code == CodeVacuumHeldBack
	if subject == c.Subject || !hasHolder {
		return subject == c.Subject
	}
	switch kind, name, _ := strings.Cut(subject, " "); kind {
	case "session", "reader":
		return c.Involves("session " + name)
	case "prepared":
		return c.Involves(PreparedHolder(name))
	case "temporary":
		database, rest, _ := strings.Cut(name, ".pg_temp_")
		_, table, _ := strings.Cut(rest, ".")
		return c.Subject == kind+" "+database+"."+table
	}
	return false
}

// SessionHolder names, in [Condition.Involved], the session that holds a lock or holds back vacuum.
func SessionHolder(pid int) string { return "session " + strconv.Itoa(pid) }

// PreparedHolder is like [SessionHolder] for the prepared transaction with the given identifier.
func PreparedHolder(gid string) string { return "prepared " + gid }

// IsFinding reports whether the condition concerns the application; see [ClassApplication].
func (c Condition) IsFinding() bool { return c.Code.Info().Class == ClassApplication }

// WithFindings returns the status for operators and monitoring: the findings are among its conditions, and degrade its health.
func (s Status) WithFindings() Status {
	findings := s.Findings
	if len(findings) == 0 {
		return s
	}
	s.Findings = nil
	s.Conditions = slices.Concat(s.Conditions, findings)
	needsAttention := slices.ContainsFunc(findings, func(c Condition) bool { return c.Severity != SeverityNote })
	switch {
	case s.Health == Healthy && needsAttention:
		s.Health = Degraded
		s.Verdict += ", but the application needs attention"
		s.ToDo = slices.Concat(findings.Lines(), s.ToDo) // the other lines are notes
	case s.Health == Degraded && s.Conditions.Has(CodeConnectionsExhausted) && findings.Has(CodeConnectionsHigh):
		largestUsers := findings.With(CodeConnectionsHigh).Lines() // they explain the refused clients, and have the command
		others := slices.DeleteFunc(findings.Lines(), func(line string) bool { return slices.Contains(largestUsers, line) })
		s.ToDo = slices.Concat(largestUsers, s.ToDo, others)
	case s.Health == Healthy, s.Health == Degraded:
		s.ToDo = slices.Concat(s.ToDo, findings.Lines())
	}
	return s
}
