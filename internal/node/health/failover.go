package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/supervisor"
)

// singlePointsOfFailure lists the nodes whose loss would stop writes, grouped by reason.
func singlePointsOfFailure(o observation, voters int) (gaps api.Conditions) {
	var reasons []string
	names := map[string][]string{}
	addGap := func(name, reason string) {
		if names[reason] == nil {
			reasons = append(reasons, reason)
		}
		names[reason] = append(names[reason], name)
	}
	for _, lost := range o.members {
		if lost.Remote {
			continue
		}
		remaining := 0
		for _, m := range o.members {
			if m.Name != lost.Name && m.Votes() {
				remaining++
			}
		}
		if remaining < voters/2+1 {
			reason := "etcd would lose its quorum"
			if voters == 1 && lost.Voter() {
				reason = "it is the only node that votes"
			}
			addGap(lost.Name, reason)
			continue
		}
		if reason := clientAccessBlocker(o, lost); reason != "" {
			addGap(lost.Name, reason)
		}
		if reason := dataBlocker(o, lost); reason != "" {
			addGap(lost.Name, reason)
		}
	}
	for _, reason := range reasons {
		const format = "%s must not fail now: %s"
		line := fmt.Sprintf(format, api.AndList(names[reason]), reason)
		for _, name := range names[reason] {
			gaps = append(gaps, api.CodeNodeLossUncovered.New(fmt.Sprintf(format, name, reason), "pgha doctor").On(name).ShownAs(line))
		}
	}
	return gaps
}

// dataBlocker returns why no node could serve the data without the member lost, or "".
func dataBlocker(o observation, lost api.MemberStatus) string {
	switch {
	case lost.Name == o.leader:
		return cmp.Or(failoverBlocker(o), candidateDeficiencies(o))
	case lost.Role == cluster.RoleData && o.isBroken(o.leader):
		return "the data directory of the primary " + o.leader + " is broken"
	}
	return ""
}

// isBroken reports whether a node's data directory has lost a part. Its PostgreSQL may run until it needs that part.
func (o observation) isBroken(name string) bool {
	return slices.ContainsFunc(o.members, func(m api.MemberStatus) bool { return m.Name == name && m.DataDir.State == api.DataDirBroken })
}

// clientAccessBlocker returns why no client could connect without the member lost, or "".
func clientAccessBlocker(o observation, lost api.MemberStatus) string {
	var down []string
	for _, m := range o.members {
		if m.Role != cluster.RoleData || m.Name == lost.Name || !m.Reachable || m.Remote {
			continue
		}
		i := slices.IndexFunc(m.Children, func(c api.ChildReport) bool { return c.Name == api.PartHAProxy })
		if i < 0 || m.Children[i].State == supervisor.Running.String() {
			return ""
		}
		down = append(down, m.Name)
	}
	if len(down) == 0 {
		return ""
	}
	return "clients cannot connect through " + strings.Join(down, " or ") + ", where HAProxy is not running"
}

// succession leaves out a lost primary: the question is who replaces it.
func (o observation) succession() api.Succession {
	s := api.Succession{Primary: o.leader, Paused: o.paused, Async: o.async, MaxLag: o.maxLag}
	for _, m := range o.members {
		m.Sync = m.Sync || m.Name == o.promoting // Patroni rewrites the sync key before it promotes
		if o.leader != "" || m.Name != cmp.Or(o.unreachableLeader, o.lastPrimary) {
			s.Members = append(s.Members, m)
		}
	}
	return s
}

// failoverBlocker returns why no replica could take over from the leader, or "".
func failoverBlocker(o observation) string {
	_, reason := o.succession().Predict()
	return reason
}

// candidateDeficiencies describes the database requirements that eligible replicas do not meet, or returns "". Such a replica is
// still promoted: that is better than no primary.
func candidateDeficiencies(o observation) string {
	var reasons []string
	s := o.succession()
	for _, m := range s.Members {
		if s.Refusal(m, m.Name) != "" {
			continue
		}
		if m.Data.IsDamaged() || m.DataDir.State == api.DataDirBroken {
			reasons = append(reasons, m.Name+" has damaged data")
		}
		if len(m.Fails) > 0 {
			more := ""
			if n := len(m.Fails) - 1; n > 0 {
				more = fmt.Sprintf(" (and %d more)", n)
			}
			reasons = append(reasons, m.Name+" "+m.Fails[0]+more)
		}
	}
	return strings.Join(reasons, ", ")
}

// lossAnalysis analyzes the observed members.
func (o observation) lossAnalysis() node.LossAnalysis {
	sync := gate.Sync{Leader: cmp.Or(o.syncLeader, o.lastPrimary), Strict: o.strictCopies}
	for _, m := range o.members {
		if m.Sync {
			sync.Standbys = append(sync.Standbys, m.Name)
		}
	}
	return node.AnalyzeLoss(gate.NewCommits(gate.Record{LastOpened: o.lastPrimary}, sync, o.async), o.members)
}
