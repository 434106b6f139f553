package advice

import (
	"fmt"
	"slices"
	"time"

	"pgha/api"
)

const moveCommand = "pgha site move"

// Sites is zero in a cluster without sites.
type Sites struct {
	At       time.Time
	Active   string
	SealedBy string // the owner of a sealed gate record
}

// IsSiteLost reports whether the only data nodes that answer are remote.
func IsSiteLost(members []api.MemberStatus) bool {
	answering := Facts{Members: members}.membersWhere(func(m api.MemberStatus) bool {
		return isDataNode(m) && (m.Reachable || m.Postgres != "")
	})
	return len(answering) > 0 && !slices.ContainsFunc(answering, func(m api.MemberStatus) bool { return !m.Remote })
}

func afterSiteLoss(f Facts) api.NextSteps {
	lost := names(f.membersWhere(func(m api.MemberStatus) bool { return isDataNode(m) && !m.Remote }))
	steps := StartHosts(lost...)
	for i := range steps {
		steps[i].Text = "check site " + f.Sites.Active + ": if only the link is cut, its primary still accepts writes"
	}
	for _, m := range f.membersWhere(func(m api.MemberStatus) bool { return isDataNode(m) && m.Reachable }) {
		step := run(m.Name, moveCommand+" --allow-data-loss")
		step.IfLost, step.Loses = lost, "the commits that have not reached "+m.Name
		step.Text = fmt.Sprintf("%s; only if site %s is down, run on %s: %s",
			m.RecoveryPointText(f.Sites.At), f.Sites.Active, m.Name, step.Command)
		steps = append(steps, step)
	}
	return steps
}

// finishSiteMove is for a new primary that has lost the site which still has etcd's voters.
func finishSiteMove(f Facts) api.NextSteps {
	silent := f.membersWhere(func(m api.MemberStatus) bool { return !m.Reachable && m.Site == f.Sites.Active })
	step := run(f.Self, moveCommand)
	if source := f.member(f.Self).Recovery; source.Text != "" && !source.Complete {
		step.Command, step.Loses = moveCommand+" --allow-data-loss", "any commits that "+f.Self+" lacks"
		step.IfLost = names(silent)
	}
	step.Text = "site " + f.Sites.Active + " still has the nodes that vote; if it stays down, finish with " + step.Command
	return append(StartHosts(names(silent)...), step)
}

// DescribeSeal explains why no failover replaces the owner of a sealed gate record.
func DescribeSeal(owner string) string {
	return fmt.Sprintf("a site move to %[1]s has begun, and %[1]s may accept writes, so no replica is promoted", owner)
}

func afterSeal(f Facts) api.NextSteps {
	owner := f.Sites.SealedBy
	start := api.NextStep{Action: api.StepStartHost, Node: owner, Text: DescribeSeal(owner) + ": bring back " + owner + " or the link"}
	back := choice{NextStep: run(f.commandNode(), moveCommand+" --allow-data-loss")}
	back.Loses = "the commits that only " + owner + " has"
	return api.NextSteps{start, back.giveUp([]string{owner})}
}

// moveSite promotes a remote node that has more commits than those of the active site.
func moveSite(f Facts, m api.MemberStatus) choice {
	c := choice{NextStep: run(m.Name, moveCommand+" --allow-data-loss"), reason: m.Name + " in site " + m.Site + " has the newest data"}
	c.Loses = "the commits that have not reached " + m.Name
	c.StopFirst = names(f.membersWhere(func(other api.MemberStatus) bool { return isDataNode(other) && other.Reachable && !other.Remote }))
	return c
}
