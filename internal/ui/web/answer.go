package web

import (
	"cmp"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// writeAnswer says whether clients can write.
type writeAnswer struct {
	Class    string // yes, maybe, no or unknown
	Headline string
	Reason   string
}

const unknownHeadline = "Unknown whether clients can write"

func writesUnknown(reason string) writeAnswer { return writeAnswer{"unknown", unknownHeadline, reason} }
func writesBlocked(reason string) writeAnswer {
	return writeAnswer{"no", "Clients cannot write", reason}
}

// answerWrites says yes only if the primary has just reported an open gate, and no known fault stands between it and its clients.
func answerWrites(s api.Status) writeAnswer {
	g := s.Gate
	blocker, isBlocked := s.Conditions.On(s.Leader).WriteBlocker()
	switch {
	case s.Health == api.Unknown:
		return writesUnknown("Open the page of another node")
	case s.Health == api.NoLeader:
		return answerOutage(s)
	case g == nil || g.Owner != s.Leader:
		return writesUnknown(s.Leader + " is the primary, but has reported no write lease")
	case g.Unknown:
		return writesUnknown(s.Leader + " is the primary, but its pgha daemon does not answer")
	case !g.Open:
		return writesBlocked(s.Leader + " is fenced" + api.Because(g.Why))
	case s.Conditions.Has(api.CodeStrictWritesWait):
		return writesBlocked("Commits wait, because strict mode is on and no replica is in sync")
	case isBlocked && blocker.Code != api.CodeConnectionsExhausted: // open sessions keep their slots
		return writesBlocked(s.Leader + ": " + blocker.Message)
	}
	if fault := findClientFault(s); fault != "" {
		return writeAnswer{"maybe", "Writes may fail", s.Leader + " is the primary, but " + fault}
	}
	if replica := findSilentSyncReplica(s); replica != "" {
		return writeAnswer{"maybe", "Writes may wait", "The synchronous replica " + replica + " does not answer"}
	}
	return writeAnswer{"yes", "Clients can write", s.Leader + " accepts writes"}
}

// findSilentSyncReplica returns a replica that commits may be waiting for, or "". The primary reports such a wait only after seconds.
func findSilentSyncReplica(s api.Status) string {
	for _, m := range s.Members {
		if m.Sync && !m.Reachable && m.Name != s.Leader {
			return m.Name
		}
	}
	return ""
}

// answerOutage allows for a node that is cut off, to which a working cluster looks like a lost one.
func answerOutage(s api.Status) writeAnswer {
	voters, silent := 0, 0
	for _, m := range s.Members {
		if !m.Voter() {
			continue
		}
		voters++
		if !m.Reachable {
			silent++
		}
	}
	if voters > 0 && silent <= voters/2 && !s.Conditions.Has(api.CodePrimaryUnreachable) {
		return writesBlocked("") // the verdict has the reason
	}
	reason := "If " + s.SeenBy + " is only cut off, the other nodes may still accept writes"
	if slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == s.SeenBy && m.Role == cluster.RoleWitness }) {
		return writesUnknown(reason)
	}
	return writeAnswer{"no", "Clients cannot write through " + s.SeenBy, reason}
}

// clientFaults are the conditions of a primary that affect some clients, such as new ones or those of one database.
var clientFaults = map[api.Code]string{
	api.CodeConnectionsExhausted: "it has few or no connection slots left",
	api.CodeHBA:                  "pg_hba.conf refuses new connections",
	api.CodeClientLogin:          "its test sessions fail",
	api.CodeDiskFailed:           "one of its disks has failed",
	api.CodeHAProxyRouting:       "its HAProxy may not route clients to it",
}

// findClientFault returns why some clients may be unable to use a working primary, or "".
func findClientFault(s api.Status) string {
	for _, c := range s.Conditions.On(s.Leader) {
		if fault, ok := clientFaults[c.Code]; ok {
			return fault
		}
		if c.Code == api.CodeFloatingAddress && c.Severity == api.SeverityCritical {
			return "the interface of the floating address is down"
		}
	}
	if len(s.Floating) > 0 && heldAddress(s, s.Leader) == "" {
		return "it holds no floating address"
	}
	for _, m := range s.Members {
		if m.Name == s.Leader && childState(m, api.PartHAProxy) != running {
			return "its HAProxy is not running"
		}
	}
	return ""
}

// pageTone names the colour of the page's heading and icon, which is that of the most severe condition.
func pageTone(s api.Status) string {
	writes := answerWrites(s).Class
	switch {
	case writes == "no":
		return "no-leader"
	case slices.ContainsFunc(s.Conditions, func(c api.Condition) bool { return c.Severity == api.SeverityCritical }):
		return "critical"
	case s.Health == api.Unknown:
		return "unknown"
	case s.Health == api.Healthy && writes == "yes":
		return "healthy"
	}
	return "degraded"
}

// advice is a line of the to-do list, with the severity of its condition if it has one.
type advice struct {
	Severity api.Severity
	Text     []textSpan
}

// buildToDo returns the remedies, the most severe first. Lines of one severity keep their order, in which causes precede symptoms.
func buildToDo(s api.Status, commands commandFinder) (out []advice) {
	for _, line := range s.ToDo {
		var c api.Condition
		if i := slices.IndexFunc(s.Conditions, func(c api.Condition) bool { return c.String() == line || c.Remedy == line }); i >= 0 {
			c = s.Conditions[i]
		}
		out = append(out, advice{c.Severity, splitAdvice(line, c, commands)})
	}
	unrated := api.SeverityCritical // the steps that end an outage have no conditions of their own
	if s.Health == api.Degraded {
		unrated = api.SeverityWarning
	}
	order := []api.Severity{api.SeverityCritical, api.SeverityWarning, api.SeverityNote}
	rank := func(a advice) int { return slices.Index(order, cmp.Or(a.Severity, unrated)) }
	slices.SortStableFunc(out, func(a, b advice) int { return rank(a) - rank(b) })
	return out
}

// splitAdvice marks no command in a message that quotes users, such as an application's name or the reason for maintenance.
func splitAdvice(line string, c api.Condition, commands commandFinder) []textSpan {
	message, ok := strings.CutSuffix(line, c.Remedy)
	quotesUsers := c.IsFinding() || c.Code == api.CodeMaintenance
	if ok && c.Remedy != "" && quotesUsers {
		return append([]textSpan{{Text: message}}, commands.split(c.Remedy)...)
	}
	return commands.split(line)
}
