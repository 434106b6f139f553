package health

import (
	"cmp"
	"fmt"
	"math"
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
				reason = "it is the only etcd voter"
			}
			addGap(lost.Name, reason)
			continue
		}
		if reason := clientAccessBlocker(o, lost); reason != "" {
			addGap(lost.Name, reason)
		}
		if lost.Name != o.leader {
			continue
		}
		if reason := cmp.Or(failoverBlocker(o), candidateDeficiencies(o)); reason != "" {
			addGap(lost.Name, reason)
		}
	}
	for _, reason := range reasons {
		const format = "the loss of %s is not covered: %s"
		line := fmt.Sprintf(format, strings.Join(names[reason], " or "), reason)
		for _, name := range names[reason] {
			gaps = append(gaps, api.CodeNodeLossUncovered.New(fmt.Sprintf(format, name, reason), "pgha doctor").On(name).ShownAs(line))
		}
	}
	return gaps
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

// FailoverBlocker returns why no replica could take over from the primary of s, or "".
func FailoverBlocker(w node.World, s api.Status) string {
	return failoverBlocker(observation{leader: s.Leader, async: w.Settings.Async,
		paused: w.View.Paused, maxLag: maxLag(w), members: s.Members})
}

// maxLag returns how many bytes an asynchronous replica may lag and still be promoted.
func maxLag(w node.World) int64 { return int64(min(w.View.MaxLag(), math.MaxInt64)) }

// failoverBlocker returns why no replica could take over from the leader, or "".
func failoverBlocker(o observation) string {
	var reasons []string
	for _, m := range failoverCandidates(o) {
		reason := ineligibleReason(o, m)
		if reason == "" {
			return ""
		}
		reasons = append(reasons, reason)
	}
	if len(reasons) == 0 && slices.ContainsFunc(o.members, isRemoteReplica) {
		return "there is no replica in the active site"
	}
	if len(reasons) == 0 {
		return "there is no replica"
	}
	return strings.Join(reasons, ", ")
}

// candidateDeficiencies describes the database requirements that eligible replicas do not meet, or returns "". Such a replica is
// still promoted: that is better than no primary.
func candidateDeficiencies(o observation) string {
	var reasons []string
	for _, m := range failoverCandidates(o) {
		if ineligibleReason(o, m) == "" && m.Data.IsDamaged() {
			reasons = append(reasons, m.Name+" has damaged data")
		}
		if ineligibleReason(o, m) == "" && len(m.Fails) > 0 {
			more := ""
			if n := len(m.Fails) - 1; n > 0 {
				more = fmt.Sprintf(" (and %d more)", n)
			}
			reasons = append(reasons, m.Name+" "+m.Fails[0]+more)
		}
	}
	return strings.Join(reasons, ", ")
}

// failoverCandidates returns the data nodes other than the current or last primary.
func failoverCandidates(o observation) (out []api.MemberStatus) {
	primary := cmp.Or(o.leader, o.unreachableLeader, o.lastPrimary)
	for _, m := range o.members {
		if m.Role == cluster.RoleData && m.Name != primary && !m.Remote {
			out = append(out, m)
		}
	}
	return out
}

func lacksCommitsText(name string) string {
	return name + " lacks acknowledged commits (its data disk is older than the cluster's state, or it is still replaying WAL)"
}

// ineligibleReason returns why m could not take over, or "".
func ineligibleReason(o observation, m api.MemberStatus) string {
	switch reason := m.Unfit(m.Name); {
	case reason != "":
		return reason
	case o.paused:
		return "the cluster is paused"
	case !o.async && !m.Sync && m.Name != o.promoting:
		return m.Name + " is not in sync yet"
	case m.LacksCommits:
		return lacksCommitsText(m.Name)
	case o.async && o.leader != "" && m.NotStreaming: // the gate would refuse, however small the lag
		return m.Name + " does not stream from " + o.leader
	case o.async && (m.LagBytes < 0 || m.LagBytes > o.maxLag):
		return m.Name + " lags too far behind" + api.Paren(api.LagText(m.LagBytes))
	}
	return ""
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
