package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/pg/postgres"
)

// observation is the complete input of assess.
type observation struct {
	quorum            bool // this node's etcd member has a leader
	electing          bool // the local member lost its leader moments ago
	partitioned       bool // leaderless for longer, while another voter has a leader
	hasView           bool // Patroni's keys could be read
	leader            string
	unreachableLeader string   // holds the leader key; neither its pgha nor its Patroni responds
	promoting         string   // holds the leader key and responds, but is not primary yet
	lastPrimary       string   // last to serve writes; "" if unknown
	syncLeader        string   // named in Patroni's sync key
	strictCopies      []string // see gate.Commits.AnyOf
	async             bool
	strict            bool
	paused            bool
	maxLag            int64 // bytes; a replica further behind is not promoted in async mode
	members           []api.MemberStatus
	problems          api.Conditions // decided from sources other than this observation
	reported          api.Conditions // by the members about themselves
	// restoring is the cluster-wide restore in progress, or nil.
	restoring *api.Restoring
	major     *api.MajorUpgrade        // nil unless a major upgrade is in progress
	evidence  map[string]*api.Evidence // observed commit behavior by node
	unlogged  postgres.UnloggedTables  // the primary's unlogged tables
	sites     siteObservation
	dates     dateFaults
}

type verdict struct {
	health     api.Health
	survives   bool
	durability api.Promise
	text       string
	todo       []string
	quorumLost bool // todo[0] names the voters to start

	outage     api.Code       // the reason for NoLeader or Unknown
	conditions api.Conditions // all others; todo omits most of them during an outage
}

// withAdvice prepends the quorum loss advice to todo. The advice supersedes the item that names the voters to start.
func withAdvice(v verdict, todo, advice []string) []string {
	if v.quorumLost && len(advice) > 0 {
		todo = todo[1:]
	}
	return append(advice, todo...)
}

// assess evaluates the cluster's health. It is a pure function of o.
func assess(o observation) verdict {
	v := verdict{durability: evaluateDurability(o), conditions: clusterConditions(o)}
	voters, reachable := api.CountVoters(o.members)
	if !o.hasView && voters > 0 && reachable < voters/2+1 {
		// A learner never stands for election, and so never notices that its
		// leader is gone.
		o.hasView, o.quorum = true, false
	}
	o.quorum = o.quorum || o.electing && reachable > voters/2
	switch todo := siteLossToDo(o); {
	case todo != nil:
		v.health, v.outage, v.todo = api.NoLeader, api.CodeQuorumLost, todo
		v.text = "site " + o.sites.active + " does not answer: clients cannot write through this node"
		v.durability = api.Promise{Mode: v.durability.Mode, Text: "the latest commits may be only in site " + o.sites.active}
		return v
	case !o.hasView, o.partitioned:
		return unknownVerdict(o, v)
	case !o.quorum && reachable > voters/2:
		v.health, v.outage = api.NoLeader, api.CodeEtcdElection
		v.text = "etcd is electing a leader: clients cannot write until it has one"
		v.todo = []string{"wait a few seconds; if this persists: pgha logs etcd"}
		return v
	case !o.quorum:
		down := unreachableNames(o.members, api.MemberStatus.Voter)
		v.health, v.outage, v.quorumLost = api.NoLeader, api.CodeQuorumLost, len(down) > 0
		v.text = fmt.Sprintf("%s: %d of %d voters are not a quorum, so clients cannot write",
			strings.Join(append(describeUnreachable(down), describeEtcdOutages(o.members)...), " and "), reachable, voters)
		if len(down) > voters/2 {
			v.durability = api.Promise{Mode: v.durability.Mode,
				Text: "unknown: this node has no quorum, and " + api.AndList(down) + " may have gone on without it"}
		}
		if v.quorumLost {
			v.todo = []string{"start the voters that are down: " + strings.Join(down, ", ")}
		}
		for _, m := range o.members {
			if m.EtcdAway != "" {
				v.todo = append(v.todo, o.reported.On(m.Name).Lines()...)
			}
		}
		return v
	case o.restoring != nil && !o.restoring.Serves:
		v.health, v.outage = api.NoLeader, api.CodeRestoreRunning
		v.text = fmt.Sprintf("%s %s on %s (started %s): clients are blocked until the database is verified",
			o.restoring.What, progressVerb(o.restoring.Stopped), o.restoring.Node, o.restoring.Since.UTC().Format("15:04:05Z"))
		if slices.Contains(unreachableNames(o.members, func(api.MemberStatus) bool { return true }), o.restoring.Node) {
			v.text = o.restoring.Node + " does not answer; " + v.text
		}
		v.todo = restoringToDo(*o.restoring, o.members)
		return v
	case o.major != nil && !o.major.Serves:
		v.health, v.outage = api.NoLeader, api.CodeMajorUpgrade
		v.text = fmt.Sprintf("%s %s on %s (started %s): clients wait until it finishes",
			o.major, progressVerb(o.major.Stopped), o.major.Node, o.major.Since.UTC().Format("15:04:05Z"))
		return v
	case o.unreachableLeader != "":
		v.health, v.outage = api.NoLeader, api.CodePrimaryUnreachable
		v.text = fmt.Sprintf("the primary %s does not answer: clients cannot write through this node", o.unreachableLeader)
		v.todo = append(unreachableLeaderToDo(o), o.reported.Lines()...)
		return v
	case o.leader == "":
		v.health, v.outage = api.NoLeader, api.CodeNoPrimary
		v.text = "there is no primary: clients cannot write"
		v.todo = append(o.dates.unreachable(o.members).Lines(), o.reported.Lines()...) // may explain the lack of a promotion
		v.todo = append(v.todo, failoverToDo(o, "wait: a replica is promoted automatically; if none is within a minute, see why: "+
			"pgha logs patroni on each data node")...)
		return v
	}
	gaps := append(singlePointsOfFailure(o, voters), o.dates.gaps(o.members)...)
	v.survives = len(gaps) == 0
	v.todo, v.conditions = v.conditions.Lines(), append(v.conditions, gaps...)
	switch {
	case v.survives && len(v.todo) == 0 && len(v.durability.Weakened) == 0:
		v.health = api.Healthy
		v.text = "the loss of any one node is survivable now"
	case v.survives:
		v.health = api.Degraded
		v.text = "the loss of any one node is survivable now, but something needs attention"
	default:
		v.health = api.Degraded
		v.text = strings.Join(append(describeOutages(o.members), gaps.Lines()...), "; ")
	}
	return v
}

// describeOutages lists the members that are down. The verdict states these causes before their consequences.
func describeOutages(members []api.MemberStatus) []string {
	down := unreachableNames(members, func(m api.MemberStatus) bool { return m.Waiting == "" })
	return append(describeUnreachable(down), describeEtcdOutages(members)...)
}

func describeUnreachable(names []string) []string {
	switch len(names) {
	case 0:
		return nil
	case 1:
		return []string{names[0] + " does not answer"}
	}
	return []string{api.AndList(names) + " do not answer"}
}

// describeEtcdOutages lists the members whose etcd is unavailable although their pgha responds.
func describeEtcdOutages(members []api.MemberStatus) (out []string) {
	for _, m := range members {
		if m.EtcdAway != "" {
			out = append(out, "etcd on "+m.Name+" "+m.EtcdAway)
		}
	}
	return out
}

// restoringToDo returns the steps to finish a restore that is blocking clients.
func restoringToDo(r api.Restoring, members []api.MemberStatus) []string {
	i := slices.IndexFunc(members, func(m api.MemberStatus) bool { return m.Name == r.Node })
	switch {
	case i < 0:
		return []string{r.Node + " is no longer a member, and the other nodes have the data from before the restore: pgha restore undo"}
	case !members[i].Reachable:
		return append(unreachableMembers(members).Lines(),
			fmt.Sprintf("then resume with %s; if %s is lost for good: %s, then pgha restore undo",
				r.GoOn, r.Node, RemoveCommand(members, r.Node)))
	}
	return []string{restoreAdvice(r)}
}

// RemoveCommand returns the command that removes a permanently lost member.
func RemoveCommand(members []api.MemberStatus, name string) string {
	command := "pgha member remove " + name
	voters, _ := api.CountVoters(members)
	voter, learners := false, 0
	for _, m := range members {
		switch {
		case m.Name == name:
			voter = m.Voter()
		case m.Etcd == api.EtcdLearner && m.Reachable && !m.Remote:
			learners++
		}
	}
	if voter && LeavesEvenVoters(voters, learners) {
		command += " --allow-even"
	}
	return command
}

// LeavesEvenVoters reports whether removing a voter leaves an even number, half of which is not a quorum. A reachable learner
// fills the vacancy within seconds.
func LeavesEvenVoters(voters, learners int) bool {
	return learners == 0 && voters > 1 && voters%2 != 0
}

// unreachableLeaderToDo covers both a dead primary, whose lease must expire, and a network partition.
func unreachableLeaderToDo(o observation) []string {
	return append(failoverToDo(o,
		fmt.Sprintf("if %s is down, wait: a replica takes over automatically within seconds", o.unreachableLeader)),
		fmt.Sprintf("bring back %s; if another node's pgha status still shows it, fix the link between it and this node", o.unreachableLeader))
}

// failoverToDo returns the steps that lead to a new primary. It returns wait if failover is automatic.
func failoverToDo(o observation, wait string) []string {
	reason, last := failoverBlocker(o), cmp.Or(o.lastPrimary, o.unreachableLeader)
	loss := o.lossAnalysis()
	best, _ := loss.Best()
	alternative := loss.AlternativeToFailover()
	switch {
	case o.sites.sealedBy != "":
		return []string{SealedAdvice(o.sites.sealedBy)}
	case o.paused:
		return append(stoppedServers(o).Lines(), "automatic failover is paused, so no replica is promoted: pgha resume")
	case reason == "", last == "": // there never was a primary, or it is unknown
		return []string{wait}
	case best.Unfit("") == "" && loss.Loss(best.Name) == gate.LossNone:
		return []string{fmt.Sprintf("%s has every acknowledged commit; if it is not promoted within seconds: pgha failover", best.Name)}
	case loss.Loss(last) == gate.LossMissing:
		remedy := cmp.Or(alternative, "bring back a node or data disk that has these commits; "+
			"if they are lost for good: pgha failover --allow-data-loss")
		return append(stoppedServers(o).Lines(), fmt.Sprintf("%s, and %s; %s", lacksCommitsText(last), reason, remedy))
	}
	return append(append(stoppedServers(o), o.problems.With(api.CodeMaintenance)...).Lines(),
		fmt.Sprintf("no replica can take over: %s; bring back %s; if it is lost for good: %s", reason, last, cmp.Or(alternative, "pgha failover")))
}

func etcdLeader(ms []api.MemberStatus) string {
	for _, m := range ms {
		if m.EtcdLeader {
			return m.Name
		}
	}
	return ""
}

func hasSyncReplica(ms []api.MemberStatus) bool {
	return slices.ContainsFunc(ms, func(m api.MemberStatus) bool { return m.Sync && m.Reachable })
}

func unreachableNames(ms []api.MemberStatus, match func(api.MemberStatus) bool) []string {
	var out []string
	for _, m := range ms {
		if !m.Reachable && match(m) {
			out = append(out, m.Name)
		}
	}
	return out
}

// unknownVerdict completes v for a node that cannot read the cluster's state.
func unknownVerdict(o observation, v verdict) verdict {
	v.health, v.outage = api.Unknown, api.CodeStateUnknown
	v.durability = api.Promise{Mode: v.durability.Mode, Text: "not known, because this node cannot read the cluster's state"}
	v.text = "this node cannot read the cluster's state"
	v.todo = append(o.problems.Lines(), "wait for this node to start, or ask another one: pgha status")
	if o.partitioned {
		v.outage, v.text = api.CodeEtcdPartitioned, "this node's etcd is cut off from the etcd leader, "+
			"so the cluster's state is unknown here"
		to := cmp.Or(strings.Join(unreachableNames(o.members, api.MemberStatus.Voter), " and "), "etcd's leader")
		v.todo = []string{"if this persists, fix the link between this node and " + to, "ask another node meanwhile: pgha status"}
	}
	return v
}
