package prose

import (
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/supervisor"
)

// WriteAnswer says whether clients can write.
type WriteAnswer struct {
	Class    string // yes, maybe, no or unknown
	Headline string
	Reason   string
}

// UnknownHeadline is the headline if a node cannot tell.
const UnknownHeadline = "Unknown whether clients can write"

func writesUnknown(reason string) WriteAnswer { return WriteAnswer{"unknown", UnknownHeadline, reason} }
func writesBlocked(reason string) WriteAnswer {
	return WriteAnswer{"no", "Clients cannot write", reason}
}

// AnswerWrites says yes only if the primary has just reported an open gate, and no known fault stands between it and its clients.
func AnswerWrites(s api.Status) WriteAnswer {
	g := s.Gate
	blocker, isBlocked := s.Conditions.On(s.Leader).WriteBlocker()
	switch {
	case s.Health == api.Unknown:
		return writesUnknown("Ask another node")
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
		return WriteAnswer{"maybe", "Writes may fail", s.Leader + " is the primary, but " + fault}
	}
	if replica := findSilentSyncReplica(s); replica != "" {
		return WriteAnswer{"maybe", "Writes may wait", "The synchronous replica " + replica + " does not answer"}
	}
	return WriteAnswer{"yes", "Clients can write", s.Leader + " accepts writes"}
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
func answerOutage(s api.Status) WriteAnswer {
	if s.Conditions.Has(api.CodeNoPrimary) && s.Gate != nil && s.Gate.Open {
		return writesUnknown("") // a PostgreSQL that refuses only pgha's logins still serves its clients
	}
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
	return WriteAnswer{"no", "Clients cannot write through " + s.SeenBy, reason}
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
	if len(s.Floating) > 0 && !slices.ContainsFunc(s.Floating, func(f api.Floating) bool { return f.Holder == s.Leader }) {
		return "it holds no floating address"
	}
	isRunningProxy := func(c api.ChildReport) bool {
		return c.Name == api.PartHAProxy && c.State == supervisor.Running.String()
	}
	for _, m := range s.Members {
		if m.Name == s.Leader && !slices.ContainsFunc(m.Children, isRunningProxy) {
			return "its HAProxy is not running"
		}
	}
	return ""
}
