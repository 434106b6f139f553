package health

import (
	"cmp"
	"context"
	"slices"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/node/advice"
)

// facts returns what the choice of the next step needs.
func (o observation) facts() advice.Facts {
	f := advice.Facts{
		Self: o.self, Quorum: o.quorumState(), Members: o.members, Reported: o.reported,
		LockedOut: o.dates.lockedOut, Obstacles: o.dates.causes,
		SilentPrimary: o.unreachableLeader, IsNew: o.isNew, Commits: o.lossAnalysis().Commits, SyncLeader: o.syncLeader,
		FailoverBlocker: failoverBlocker(o), Paused: o.paused, Unconfirmed: o.unconfirmed,
		Sites: advice.Sites{At: o.sites.at, Active: o.sites.active, SealedBy: o.sites.sealedBy},
	}
	f.Commits.Last = cmp.Or(f.Commits.Last, o.unreachableLeader)
	switch f.Quorum {
	case advice.QuorumPresent:
		f.Primary = o.leader
	case advice.QuorumElsewhere:
		f.Primary = o.servingPeer
	}
	if o.phases().RestoreHoldsClients() {
		f.BlockingRestore = o.restoring
	}
	if o.phases().MajorUpgradeHoldsClients() {
		f.BlockingUpgrade = o.major
	}
	return f
}

// phases returns a World that answers only the questions about a restore and a major upgrade.
func (o observation) phases() node.World { return node.World{Restoring: o.restoring, Major: o.major} }

func (o observation) quorumState() advice.Quorum {
	voters, votes := o.countVotes()
	switch {
	case o.partitioned:
		return advice.QuorumElsewhere
	case o.isOutOfService() && votes > voters/2:
		return advice.QuorumElecting
	case !o.hasView && (voters == 0 || votes > voters/2):
		return advice.QuorumUnknown
	case !o.hasView: // a learner never stands for election, and so never notices that its leader is gone
		return advice.QuorumLost
	case o.quorum, o.electing && votes > voters/2:
		return advice.QuorumPresent
	case votes > voters/2:
		return advice.QuorumElecting
	}
	return advice.QuorumLost
}

// countVotes is [api.CountVoters]. A node that is out of service cannot ask etcd, and counts the members of the active site.
func (o observation) countVotes() (voters, votes int) {
	if !o.isOutOfService() {
		return api.CountVoters(o.members)
	}
	local := slices.DeleteFunc(slices.Clone(o.members), func(m api.MemberStatus) bool { return m.Remote })
	for i := range local {
		local[i].Etcd = api.EtcdVoter
	}
	return api.CountVoters(local)
}

func (o observation) isOutOfService() bool {
	return slices.ContainsFunc(o.members, func(m api.MemberStatus) bool { return m.Name == o.self && m.OutOfService != "" })
}

// findServingPeer returns the member that reports an open gate before a primary, or "".
func findServingPeer(reports map[string]api.Report) string {
	for name, r := range reports {
		if r.Gate.AdmitsWriters() && r.Postgres.Role == api.Primary && !r.DataDir.IsAbsent() {
			return name
		}
	}
	return ""
}

// AddNextSteps completes the status of a node that has taken itself out of service, which has only the cause.
func AddNextSteps(ctx context.Context, n *node.Node, s api.Status) api.Status {
	self := api.MemberStatus{Name: n.Config.Name, Role: n.Config.Role, OutOfService: s.Conditions[0].Code}
	if self.OutOfService == api.CodeDiskRolledBack {
		s.Next = Status(ctx, n).Next
	} else { // it is no member, so the others would not answer
		s.Next = advice.Decide(advice.Facts{Self: self.Name, Members: []api.MemberStatus{self}})
	}
	s.ToDo = s.Next.Lines()
	s.Conditions[0].Remedy = s.Next.String()
	return s
}
