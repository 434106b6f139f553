package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// quorumLossAdvice explains, on a node without a quorum, which members are missing, which may have newer data, and how to proceed.
func quorumLossAdvice(self string, role cluster.NodeRole, members []cluster.Member, reachable []string, k node.KnownState) []string {
	var missing, missingData []string
	for _, m := range members {
		if m.Name == self || slices.Contains(reachable, m.Name) {
			continue
		}
		missing = append(missing, m.Name)
		if m.Role == cluster.RoleData {
			missingData = append(missingData, m.Name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	out := []string{"start " + strings.Join(missing, " or ") + ": clients cannot write until etcd has a quorum"}
	if role != cluster.RoleData {
		if len(missingData) > 0 {
			out = append(out, fmt.Sprintf("this witness has no data; if the other nodes are lost for good, "+
				"run pgha recover quorum on a surviving data node, one of %s",
				strings.Join(missingData, ", ")))
		}
		if !slices.ContainsFunc(members, func(m cluster.Member) bool {
			return m.Role == cluster.RoleData && !slices.Contains(missingData, m.Name)
		}) {
			out = append(out, "if all data nodes are permanently lost, stop pgha on this witness and restore the backups on a new host "+
				"(pgha help disaster-recovery): pgha init --restore-file FILE")
		}
		return out
	}
	coverage := node.EvaluateCoverage(self, k)
	newer := "; commits acknowledged later without this node exist only on the other nodes' disks"
	out = append(out, coverage.Text+newer)
	if len(missing) == len(members)-1 {
		out = append(out,
			fmt.Sprintf("only if %s are lost for good (destroyed, or powered off and never started again with their data): "+
				"pgha recover quorum", strings.Join(missing, " and ")))
	}
	return out
}

// hasQuorum reports whether a majority of etcd's voters is reachable and has a leader, possibly without this node.
func hasQuorum(o observation) bool {
	voters, reachable := api.CountVoters(o.members)
	return o.partitioned || o.quorum && reachable > voters/2
}

func localQuorumAdvice(n *node.Node, members []cluster.Member, reports map[string]api.Report) []string {
	dates := observeDates(n, members, reports)
	if dates.dominant {
		return dates.causes.Lines()
	}
	reachable := dates.lockedOut // they need no start
	for name := range reports {
		reachable = append(reachable, name)
	}
	w := n.World()
	w.Members = members
	return siteQuorumAdvice(n.Config.Name, n.Config.Role, w, reachable, n.LastKnown())
}

// ReportQuorumWait records a problem that names the members etcd needs for a quorum.
func ReportQuorumWait(n *node.Node) {
	if text := localQuorumAdvice(n, n.World().Members, n.Peers.RecentReports()); len(text) > 0 {
		n.Problem(api.CodeQuorumWait, errors.New(strings.Join(text, "; ")))
	}
}
