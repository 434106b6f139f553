package notify

import (
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/gate"
)

const (
	kindFailover  = "failover"
	kindEmergency = "emergency"
	kindOperation = "operation"
	kindProblem   = "problem"
	kindResolved  = "resolved"
	kindReminder  = "reminder"
	kindSummary   = "summary"
	kindTest      = "test"

	// Limits in bytes. ntfy turns a body above 4096 bytes into an attachment.
	maxTitle = 200
	maxLine  = 700
	maxText  = 3500

	timeLayout = "2006-01-02 15:04:05 UTC"
)

func newMessage(s api.Status, kind string, severity api.Severity, title string, lines ...string) api.Notification {
	for i, line := range lines {
		lines[i] = api.Printable(line)
	}
	return api.Notification{
		ID: fmt.Sprintf("%s-%s-%d", s.SeenBy, kind, s.At.UnixNano()), Kind: kind, Cluster: s.Cluster, Node: s.SeenBy, At: s.At.UTC(),
		Severity: severity, Title: shorten(api.Printable("["+s.Cluster+"] "+title), maxTitle),
		Text: shorten(strings.Join(lines, "\n"), maxText) + "\nReported by " + s.SeenBy + " at " + s.At.UTC().Format(timeLayout) + ".",
	}
}

func healthLine(s api.Status) string {
	return "Status: " + strings.ToUpper(s.Health.String()) + api.Because(s.Verdict)
}

// failoverMessage omits the cluster's health: seconds after a failover, the old primary's last report still counts.
func failoverMessage(s api.Status, f gate.Failover, drill bool) api.Notification {
	title, severity := strings.ToUpper(api.FailoverNoun(f))+": "+f.To+" is the primary", api.SeverityWarning
	if drill {
		title, severity = "DRILL "+title, api.SeverityNote
	}
	if f.Loss != gate.LossNone {
		severity = api.SeverityCritical
	}
	seconds := f.Total().Seconds()
	m := newMessage(s, kindFailover, severity, title,
		fmt.Sprintf("%s took over from %s. Writes stopped at %s for %.1f s.", f.To, f.From, f.At.UTC().Format(timeLayout), seconds),
		api.LossText(f), "To see whether "+f.From+" is back, run on "+f.To+": pgha status")
	m.ID = fmt.Sprintf("failover-%d-%d", f.Epoch, f.At.Unix())
	m.Failover = &api.NotifiedFailover{From: f.From, To: f.To, Seconds: seconds, Lossless: f.Loss == gate.LossNone, Drill: drill}
	return m
}

// rank orders conditions for the title: an outage, critical causes, other causes, and last their consequences.
func rank(c api.Condition) int {
	return slices.Index([]bool{
		isOutage(c), c.Severity == api.SeverityCritical && c.Code != api.CodeCommitsAtRisk,
		c.Code.Info().Class != api.ClassRedundancy, true,
	}, true)
}

// conditionsMessage lists each cause with its consequences below it. An outage comes first, whatever its cause.
func conditionsMessage(s api.Status, kind string, conditions api.Conditions) api.Notification {
	slices.SortStableFunc(conditions, func(a, b api.Condition) int { return rank(a) - rank(b) })
	severity, prefix := api.SeverityWarning, ""
	var causes api.Conditions
	consequences := map[string]api.Conditions{}
	for _, c := range conditions {
		if cause := firstCause(s, conditions, c); cause == c || isOutage(c) {
			causes = append(causes, c)
		} else {
			consequences[cause.Key()] = append(consequences[cause.Key()], c)
		}
		if c.Severity == api.SeverityCritical {
			severity = c.Severity
		}
	}
	if kind == kindResolved {
		severity, prefix = api.SeverityNote, "Ended: "
	}
	var lines []string
	var listed api.Conditions
	for _, cause := range causes {
		lines = append(lines, prefix+conditionText(s, kind, cause)+remedyText(kind, cause))
		listed = append(listed, cause)
		for _, c := range consequences[cause.Key()] {
			line := "- Consequence: " + conditionText(s, kind, c)
			if c.Code.Info().Class != api.ClassRedundancy { // their remedy is to find the cause
				line += remedyText(kind, c)
			}
			lines = append(lines, line)
			listed = append(listed, c)
		}
	}
	title := strings.ToUpper(kind) + ": " + conditionText(s, kind, causes[0])
	if len(causes) > 1 {
		title += fmt.Sprintf(" (and %d more)", len(causes)-1)
	}
	m := newMessage(s, kind, severity, title, append(lines, healthLine(s))...)
	m.Conditions = listed
	return m
}

func remedyText(kind string, c api.Condition) string {
	if kind == kindResolved || c.Remedy == "" {
		return ""
	}
	return ". To do: " + c.Remedy
}

func conditionText(s api.Status, kind string, c api.Condition) string {
	switch {
	case kind == kindResolved && c.Code.Info().Class == api.ClassOutage: // the cause, such as a lost site, may persist
		return "the outage; " + s.Leader + " accepts writes"
	case !strings.Contains(c.Message, c.Node):
		return c.Node + ": " + c.Message
	}
	return c.Message
}

func summaryMessage(s api.Status) api.Notification {
	backup, check := "none", "none"
	b := s.Backups
	if b == nil || !b.On {
		backup = "backups are off"
	} else if b.Last != nil {
		backup = b.Last.Ended.UTC().Format(timeLayout)
	}
	if b != nil && b.Check != nil {
		check = b.Check.Started.UTC().Format(timeLayout) + ": " + b.Check.Words()
	}
	lines := []string{healthLine(s), "Primary: " + s.Leader, "Last backup: " + backup, "Last restore check: " + check}
	for _, line := range s.ToDo {
		lines = append(lines, "To do: "+line)
	}
	return newMessage(s, kindSummary, api.SeverityNote, "Weekly summary: "+strings.ToUpper(s.Health.String()), lines...)
}
