package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/pg/postgres"
)

// observation is everything that assess may look at.
type observation struct {
	quorum   bool // this node's etcd member has a leader
	elects   bool // it had one a moment ago
	cutOff   bool // it has had none for longer, and another voter has one
	viewed   bool // Patroni's keys could be read
	leader   string
	silent   string // holds Patroni's leader key, but neither its pgha nor its Patroni answers this node
	heir     string // holds Patroni's leader key, answers, and is no primary yet
	last     string // was the last to serve; "" = not known
	async    bool
	strict   bool
	paused   bool
	maxLag   int64 // bytes; a replica further behind is not promoted in async mode
	members  []api.MemberStatus
	problems api.Conditions // decided from sources other than this observation
	reported api.Conditions // by the members about themselves
	// restoring is the way of the whole cluster to another state; nil: there is none.
	restoring *api.Restoring
	major     *api.MajorUpgrade        // nil: PostgreSQL's major version does not change
	evidence  map[string]*api.Evidence // by node: what its PostgreSQL does with commits
	unlogged  postgres.Unlogged        // as the primary has them
}

type verdict struct {
	health   api.Health
	survives bool
	promise  api.Promise
	text     string
	todo     []string
	stuck    bool // no majority of the voters answers; todo begins with whom to start

	outage     api.Code       // the reason for NoLeader or Unknown
	conditions api.Conditions // all others; todo omits most of them during an outage
}

// withAdvice adds to what there is to do what a node without a quorum advises. That
// says whom to start too, and more.
func withAdvice(v verdict, todo, advice []string) []string {
	if v.stuck && len(advice) > 0 {
		todo = todo[1:]
	}
	return append(advice, todo...)
}

// assess judges the cluster. It is pure: all that it says follows from o.
func assess(o observation) verdict {
	v := verdict{promise: promiseOf(o), conditions: clusterConditions(o)}
	voters, answering := api.CountVoters(o.members)
	if !o.viewed && voters > 0 && answering < voters/2+1 {
		// A learner never stands for election, and so never notices that its
		// leader is gone.
		o.viewed, o.quorum = true, false
	}
	o.quorum = o.quorum || o.elects && answering > voters/2
	switch {
	case !o.viewed, o.cutOff:
		v.health, v.outage = api.Unknown, api.CodeStateUnknown
		v.promise = api.Promise{Mode: v.promise.Mode, Text: "not known, as this node cannot read the cluster's state"}
		v.text = "this node cannot read the cluster's state"
		v.todo = append(o.problems.Lines(), "wait for this node to start, or ask another one: pgha status")
		if o.cutOff {
			v.outage, v.text = api.CodeEtcdPartitioned, "this node's etcd is cut off from the leader, so this node cannot tell"
			to := cmp.Or(strings.Join(unreachable(o.members, api.MemberStatus.Voter), " and "), "etcd's leader")
			v.todo = []string{"if it lasts, fix the link between this node and " + to, "ask another node meanwhile: pgha status"}
		}
		return v
	case !o.quorum && answering > voters/2:
		v.health, v.outage = api.NoLeader, api.CodeEtcdElection
		v.text = "etcd has no leader just now: nobody may write until it has elected one"
		v.todo = []string{"wait: it takes a few seconds; if it lasts, see why: pgha logs etcd"}
		return v
	case !o.quorum:
		down := unreachable(o.members, api.MemberStatus.Voter)
		v.health, v.outage, v.stuck = api.NoLeader, api.CodeQuorumLost, len(down) > 0
		v.text = fmt.Sprintf("%s: %d of %d voters are no majority, so nobody may write", strings.Join(append(noAnswer(down), etcdGone(o.members)...), " and "), answering, voters)
		if v.stuck {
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
		v.text = fmt.Sprintf("%s is under way on %s since %s: nobody is let in until the database was looked at", o.restoring.What, o.restoring.Node, o.restoring.Since.UTC().Format("15:04:05Z"))
		if slices.Contains(unreachable(o.members, func(api.MemberStatus) bool { return true }), o.restoring.Node) {
			v.text = o.restoring.Node + " does not answer; " + v.text
		}
		v.todo = restoringToDo(*o.restoring, o.members)
		return v
	case o.major != nil && !o.major.Serves:
		v.health, v.outage = api.NoLeader, api.CodeMajorUpgrade
		v.text = fmt.Sprintf("%s is under way on %s since %s: clients wait until it is over", o.major, o.major.Node, o.major.Since.UTC().Format("15:04:05Z"))
		return v
	case o.silent != "":
		v.health, v.outage = api.NoLeader, api.CodePrimaryUnreachable
		v.text = fmt.Sprintf("the primary %s does not answer: nobody can write through this node", o.silent)
		v.todo = append(silentToDo(o), o.reported.Lines()...)
		return v
	case o.leader == "":
		v.health, v.outage = api.NoLeader, api.CodeNoPrimary
		v.text = "there is no primary: nobody can write"
		v.todo = append(unreachableMembers(o.members).Lines(), o.reported.Lines()...) // may be why nobody is promoted
		v.todo = append(v.todo, succession(o, "wait: a replica is promoted by itself; if none is within a minute, see why: pgha logs patroni on each data node")...)
		return v
	}
	gaps := uncovered(o, voters)
	v.survives = len(gaps) == 0
	v.todo, v.conditions = v.conditions.Lines(), append(v.conditions, gaps...)
	switch {
	case v.survives && len(v.todo) == 0 && len(v.promise.Weakened) == 0:
		v.health = api.Healthy
		v.text = "the loss of any one node is survivable now"
	case v.survives:
		v.health = api.Degraded
		v.text = "the loss of any one node is survivable now, but something needs attention"
	default:
		v.health = api.Degraded
		v.text = strings.Join(append(lost(o.members), gaps.Lines()...), "; ")
	}
	return v
}

// lost says who has gone: what has happened, before what it means.
func lost(members []api.MemberStatus) []string {
	gone := unreachable(members, func(m api.MemberStatus) bool { return m.Waiting == "" })
	return append(noAnswer(gone), etcdGone(members)...)
}

// noAnswer says that the pgha of these members does not answer, if there are any.
func noAnswer(names []string) []string {
	switch len(names) {
	case 0:
		return nil
	case 1:
		return []string{names[0] + " does not answer"}
	}
	return []string{strings.Join(names, " and ") + " do not answer"}
}

// etcdGone says whose etcd is away although their pgha answers.
func etcdGone(members []api.MemberStatus) (out []string) {
	for _, m := range members {
		if m.EtcdAway != "" {
			out = append(out, "the etcd of "+m.Name+" "+m.EtcdAway)
		}
	}
	return out
}

// restoringToDo says what ends a restore during which nobody is let in.
func restoringToDo(r api.Restoring, members []api.MemberStatus) []string {
	i := slices.IndexFunc(members, func(m api.MemberStatus) bool { return m.Name == r.Node })
	switch {
	case i < 0:
		return []string{r.Node + " is no member any more, and the others have the former data: pgha restore undo"}
	case !members[i].Reachable:
		return append(unreachableMembers(members).Lines(),
			fmt.Sprintf("then go on with %s; if %s is lost for good: %s, then pgha restore undo", r.GoOn, r.Node, RemoveCommand(members, r.Node)))
	}
	return []string{"wait for it; if the command was cut off, it goes on with " + r.GoOn}
}

// RemoveCommand is what takes a member out that is lost for good.
func RemoveCommand(members []api.MemberStatus, name string) string {
	command := "pgha member remove " + name
	voters, _ := api.CountVoters(members)
	voter, learners := false, 0
	for _, m := range members {
		switch {
		case m.Name == name:
			voter = m.Voter()
		case m.Etcd == api.EtcdLearner && m.Reachable:
			learners++
		}
	}
	if voter && EvenWithout(voters, learners) {
		command += " --allow-even"
	}
	return command
}

// EvenWithout says whether an even number of voters would remain without one of them: half of
// it is no majority. A learner that answers takes the empty place within seconds.
func EvenWithout(voters, learners int) bool {
	return learners == 0 && voters > 1 && voters%2 != 0
}

// silentToDo tells a dead primary, whose lease has to run out, from a cut link.
func silentToDo(o observation) []string {
	return append(succession(o, fmt.Sprintf("if %s is down, wait: a replica takes over by itself within seconds", o.silent)),
		fmt.Sprintf("bring back %s; if another node's pgha status still shows it, fix the link between it and this node", o.silent))
}

// hasAll says whether a member that runs was the last to serve, while nobody does.
func (o observation) hasAll(m api.MemberStatus) bool {
	return o.leader == "" && m.Name == o.last && m.Unfit(m.Name) == "" && !m.LacksCommits
}

// succession says what brings the next primary: wait, if a replica takes over by itself.
func succession(o observation, wait string) []string {
	why, last := noSuccessor(o), cmp.Or(o.last, o.silent)
	switch {
	case o.paused:
		return append(stoppedServers(o).Lines(), "automatic failover is paused, and no replica is promoted by itself: pgha resume")
	case why == "", last == "": // there has never been a primary, or nobody tells which
		return []string{wait}
	case slices.ContainsFunc(o.members, func(m api.MemberStatus) bool { return m.Name == last && m.LacksCommits }):
		return append(stoppedServers(o).Lines(), fmt.Sprintf("%s, and %s; bring back a node or data disk that has these commits; "+
			"if they are lost for good: pgha failover --allow-data-loss", lacksCommitsText(last), why))
	case slices.ContainsFunc(o.members, o.hasAll):
		// Its successor was lost before it served, and Patroni may count on that one.
		return []string{fmt.Sprintf("%s has every acknowledged commit; if it is not promoted within seconds: pgha failover", last)}
	}
	return append(append(stoppedServers(o), o.problems.With(api.CodeMaintenance)...).Lines(),
		fmt.Sprintf("no replica can take over: %s; bring back %s; if it is lost for good: pgha failover", why, last))
}

func etcdLeader(ms []api.MemberStatus) string {
	for _, m := range ms {
		if m.EtcdLeader {
			return m.Name
		}
	}
	return ""
}

func anySync(ms []api.MemberStatus) bool {
	return slices.ContainsFunc(ms, func(m api.MemberStatus) bool { return m.Sync && m.Reachable })
}

func unreachable(ms []api.MemberStatus, which func(api.MemberStatus) bool) []string {
	var out []string
	for _, m := range ms {
		if !m.Reachable && which(m) {
			out = append(out, m.Name)
		}
	}
	return out
}
