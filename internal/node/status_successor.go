package node

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/supervisor"
)

// uncovered lists the single losses that would stop writes, those of one reason
// together.
func uncovered(o observation, voters int) (gaps api.Conditions) {
	var reasons []string
	names := map[string][]string{}
	gap := func(name, why string) {
		if names[why] == nil {
			reasons = append(reasons, why)
		}
		names[why] = append(names[why], name)
	}
	for _, lost := range o.members {
		left := 0
		for _, m := range o.members {
			if m.Name != lost.Name && m.Votes() {
				left++
			}
		}
		if left < voters/2+1 {
			why := "etcd would lose its majority"
			if voters == 1 && lost.Voter() {
				why = "it is the only etcd voter"
			}
			gap(lost.Name, why)
			continue
		}
		if why := noWayIn(o, lost); why != "" {
			gap(lost.Name, why)
		}
		if lost.Name != o.leader {
			continue
		}
		if why := cmp.Or(noSuccessor(o), poorSuccessor(o)); why != "" {
			gap(lost.Name, why)
		}
	}
	for _, why := range reasons {
		const format = "the loss of %s is not covered: %s"
		line := fmt.Sprintf(format, strings.Join(names[why], " or "), why)
		for _, name := range names[why] {
			gaps = append(gaps, api.CodeNodeLossUncovered.New(fmt.Sprintf(format, name, why), "pgha doctor").On(name).ShownAs(line))
		}
	}
	return gaps
}

// noWayIn says why no client would come in without a member, or "".
func noWayIn(o observation, lost api.MemberStatus) string {
	var shut []string
	for _, m := range o.members {
		if m.Role != cluster.RoleData || m.Name == lost.Name || !m.Reachable {
			continue
		}
		i := slices.IndexFunc(m.Children, func(c api.ChildReport) bool { return c.Name == api.PartHAProxy })
		if i < 0 || m.Children[i].State == supervisor.Running.String() {
			return ""
		}
		shut = append(shut, m.Name)
	}
	if len(shut) == 0 {
		return ""
	}
	return "clients cannot come in through " + strings.Join(shut, " or ") + ", where HAProxy does not run"
}

// NoSuccessor says why no replica could take over from the primary of s, or "".
func (w World) NoSuccessor(s api.Status) string {
	return noSuccessor(observation{leader: s.Leader, async: w.Settings.Async, paused: w.View.Paused, maxLag: w.maxLag(), members: s.Members})
}

// maxLag is how many bytes an asynchronous replica may lack and still be promoted.
func (w World) maxLag() int64 { return int64(min(w.View.MaxLag(), math.MaxInt64)) }

// noSuccessor says why no replica could take over from the leader, or "".
func noSuccessor(o observation) string {
	var why []string
	for _, m := range successors(o) {
		reason := unable(o, m)
		if reason == "" {
			return ""
		}
		why = append(why, reason)
	}
	if len(why) == 0 {
		return "there is no replica"
	}
	return strings.Join(why, ", ")
}

// poorSuccessor says what a replica that may take over could not do for the databases,
// or "". It takes over all the same: that is better than no primary.
func poorSuccessor(o observation) string {
	var why []string
	for _, m := range successors(o) {
		if unable(o, m) == "" && len(m.Fails) > 0 {
			more := ""
			if n := len(m.Fails) - 1; n > 0 {
				more = fmt.Sprintf(" (and %d more)", n)
			}
			why = append(why, m.Name+" "+m.Fails[0]+more)
		}
	}
	return strings.Join(why, ", ")
}

// successors are the data nodes beside the primary, or the last one.
func successors(o observation) (out []api.MemberStatus) {
	primary := cmp.Or(o.leader, o.silent, o.last)
	for _, m := range o.members {
		if m.Role == cluster.RoleData && m.Name != primary {
			out = append(out, m)
		}
	}
	return out
}

func lacksCommitsText(name string) string {
	return name + " lacks acknowledged commits (its data disk is older than the cluster's state, or it is still replaying WAL)"
}

// unable says why a member could not take over, or "".
func unable(o observation, m api.MemberStatus) string {
	switch why := m.Unfit(m.Name); {
	case why != "":
		return why
	case o.paused:
		return "the cluster is paused"
	case !o.async && !m.Sync && m.Name != o.heir:
		return m.Name + " is not in sync yet"
	case m.LacksCommits:
		return lacksCommitsText(m.Name)
	case o.async && o.leader != "" && m.NotStreaming: // however little it lacks, the gate would not let it
		return m.Name + " does not stream from " + o.leader
	case o.async && (m.LagBytes < 0 || m.LagBytes > o.maxLag):
		return m.Name + " lags too far behind" + api.Paren(api.LagText(m.LagBytes))
	}
	return ""
}
