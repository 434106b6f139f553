package health

import (
	"slices"
	"testing"

	"pgha/api"
)

func reportedBy(name, line string) api.Conditions {
	return api.Conditions{api.CodeUnclassified.New(line, "").On(name).ShownAs(name + ": " + line)}
}

func TestConditionKeys(t *testing.T) {
	for key, change := range map[string]func(*observation){
		"state_unknown//":    func(o *observation) { o.hasView = false },
		"etcd_partitioned//": func(o *observation) { o.partitioned = true },
		"etcd_election//":    func(o *observation) { o.quorum = false },
		"quorum_lost//": func(o *observation) {
			o.quorum, o.members[1].Reachable, o.members[2].Reachable = false, false, false
		},
		"no_primary//":              func(o *observation) { o.leader = "" },
		"primary_unreachable//":     func(o *observation) { o.leader, o.unreachableLeader = "", "n1" },
		"restore_running//":         func(o *observation) { o.restoring = &api.Restoring{} },
		"major_upgrade//":           func(o *observation) { o.major = &api.MajorUpgrade{} },
		"failover_paused//":         func(o *observation) { o.paused, o.leader = true, "" }, // an outage must not hide it
		"member_unreachable/n2/":    func(o *observation) { o.members[1].Reachable = false },
		"node_loss_uncovered/n1/":   func(o *observation) { o.members[1].NoFailover = true },
		"replica_not_in_sync/n2/":   func(o *observation) { o.members[1].Sync = false },
		"replica_not_streaming/n2/": func(o *observation) { o.async, o.members[1].NotStreaming = true, true },
		"commits_at_risk//":         func(o *observation) { o.members[1].Sync = false },
		"commits_missing/n2/":       func(o *observation) { o.leader, o.members[1].LacksCommits = "", true },
		"strict_writes_wait//":      func(o *observation) { o.strict, o.members[1].Sync = true, false },
		"single_data_node//":        func(o *observation) { o.members = o.members[:1] },
		"even_voters//":             func(o *observation) { o.members = o.members[:2] },
		"no_witness//":              func(o *observation) { o.members[1].Etcd, o.members = api.EtcdLearner, o.members[:2] },
		"voters_pending//":          func(o *observation) { o.members[1].Etcd, o.members[2].Etcd = api.EtcdLearner, api.EtcdLearner },
	} {
		o := healthyObservation()
		change(&o)
		got := verdictConditions(o, explainStrict(o, assess(o)))
		if !slices.ContainsFunc(got, func(c api.Condition) bool { return c.Key() == key }) {
			t.Errorf("%s is missing in %#v", key, got)
		}
	}
}
