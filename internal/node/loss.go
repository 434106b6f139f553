package node

import (
	"cmp"
	"slices"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
)

// LossAnalysis applies [gate.Commits] to the members of a cluster without a primary.
type LossAnalysis struct {
	gate.Commits
	members []api.MemberStatus
	copies  map[string]gate.Copy
}

// AnalyzeLoss compares the WAL of the members that answer.
func AnalyzeLoss(commits gate.Commits, members []api.MemberStatus) LossAnalysis {
	a := LossAnalysis{Commits: commits, members: members, copies: map[string]gate.Copy{}}
	for _, m := range members {
		if m.LacksCommits || isRunningDataNode(m) {
			a.copies[m.Name] = gate.Copy{WAL: gate.Position{Timeline: m.Timeline, LSN: m.LSN}, Behind: m.LacksCommits, Grows: m.WALGrows}
		}
	}
	return a
}

func isRunningDataNode(m api.MemberStatus) bool {
	return m.Role == cluster.RoleData && m.Reachable && m.Postgres != "" && m.Astray == "" && !m.DataDir.IsAbsent()
}

// Loss returns what the promotion of the named node would lose.
func (a LossAnalysis) Loss(name string) gate.Loss { return a.DecideLoss(name, a.copies) }

// Complete returns the running data nodes that have every acknowledged commit.
func (a LossAnalysis) Complete() []api.MemberStatus {
	return slices.DeleteFunc(slices.Clone(a.members),
		func(m api.MemberStatus) bool { return !isRunningDataNode(m) || a.Loss(m.Name) != gate.LossNone })
}

// Best returns the running data node whose promotion would lose the least. Of equal nodes it prefers one that can be promoted.
func (a LossAnalysis) Best() (api.MemberStatus, bool) {
	running := slices.DeleteFunc(slices.Clone(a.members), func(m api.MemberStatus) bool { return !isRunningDataNode(m) })
	if len(running) == 0 {
		return api.MemberStatus{}, false
	}
	return slices.MaxFunc(running, func(x, y api.MemberStatus) int {
		return cmp.Or(a.compareData(x, y), CompareBools(x.Unfit("") == "", y.Unfit("") == ""))
	}), true
}

// compareData returns a positive number if x has commits that y may lack.
func (a LossAnalysis) compareData(x, y api.MemberStatus) int {
	xComplete, yComplete := a.Loss(x.Name) == gate.LossNone, a.Loss(y.Name) == gate.LossNone
	if xComplete || yComplete {
		return CompareBools(xComplete, yComplete)
	}
	return cmp.Or(CompareBools(!x.LacksCommits, !y.LacksCommits), cmp.Compare(x.Timeline, y.Timeline), cmp.Compare(x.LSN, y.LSN))
}

// CompareBools orders false before true.
func CompareBools(x, y bool) int {
	switch {
	case x == y:
		return 0
	case x:
		return 1
	}
	return -1
}

// Alternative names the node that has commits which the promotion of loser would lose. It returns "" if no node that answers has any.
func (a LossAnalysis) Alternative(loser string) string {
	best, _ := a.Best()
	i := slices.IndexFunc(a.members, func(m api.MemberStatus) bool { return m.Name == loser })
	if best.Name == "" || i < 0 || a.compareData(best, a.members[i]) <= 0 {
		return ""
	}
	if id := a.members[i].SystemID; id != "" && best.SystemID != id { // data from before a major upgrade is not comparable
		return ""
	}
	has := "has commits that " + loser + " lacks"
	if a.Loss(best.Name) == gate.LossNone {
		has = "has every acknowledged commit"
	}
	return best.Name + " " + has
}
