package health

import (
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/node/advice"
	"pgha/internal/pg/postgres"
)

// observation is the complete input of assess.
type observation struct {
	self              string
	isNew             bool   // the cluster has never had a database
	servingPeer       string // accepts writes by its own report
	quorum            bool   // this node's etcd member has a leader
	electing          bool   // the local member lost its leader moments ago
	partitioned       bool   // leaderless for longer, while another voter has a leader
	hasView           bool   // Patroni's keys could be read
	leader            string
	unreachableLeader string   // holds the leader key; neither its pgha nor its Patroni responds
	promoting         string   // holds the leader key and responds, but is not primary yet
	unconfirmed       string   // holds the leader key and its gate admits writers, but its Patroni does not report a primary
	lastPrimary       string   // last to serve writes; "" if unknown
	syncLeader        string   // named in Patroni's sync key
	strictCopies      []string // see gate.Commits.AnyOf
	async             bool
	strict            bool
	paused            bool
	maxLag            uint64 // bytes; a replica further behind is not promoted in async mode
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
	next       api.NextSteps

	outage     api.Code       // the reason for NoLeader or Unknown
	conditions api.Conditions // all others; todo omits most of them during an outage
}

// assess evaluates the cluster's health. It is a pure function of o.
func assess(o observation) verdict {
	facts := o.facts()
	v := verdict{durability: evaluateDurability(o), conditions: clusterConditions(o, facts), next: advice.Decide(facts)}
	if outage := describeOutage(o, facts, v); outage.outage != "" {
		return explainOutage(o, outage)
	}
	voters, _ := api.CountVoters(o.members)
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
