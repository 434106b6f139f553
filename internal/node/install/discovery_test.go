package install

import (
	"slices"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// A wrong ActionBootstrap would create a second cluster next to a live cluster.
func TestDecideAction(t *testing.T) {
	host := func(name string, state hostState, change ...func(*probeResult)) probeResult {
		h := probeResult{node: config.PlannedNode{Name: name, Role: cluster.RoleData}, state: state, reason: name + " says why"}
		if name == "w" {
			h.node.Role = cluster.RoleWitness
		}
		if state == hostMember || state == hostUnverified {
			h.cluster, h.clusterID, h.canSign = "main", "A", name != "w"
		}
		for _, f := range change {
			f(&h)
		}
		return h
	}
	registeredAs := func(name string) func(*probeResult) { return func(h *probeResult) { h.registeredAs = name } }
	inCluster := func(id string) func(*probeResult) { return func(h *probeResult) { h.clusterID = id } }
	notPgha := func(h *probeResult) { h.clusterID, h.cluster = "", "" }
	for _, tc := range []struct {
		name                   string
		bootstrap, interrupted bool
		others                 []probeResult
		want                   Action
		wantReason             string
	}{
		{"all are blank", true, false, []probeResult{host("n2", hostWaiting), host("w", hostWaiting)}, ActionBootstrap, "n2 and w"},
		{"the witness is late", true, false, []probeResult{host("n2", hostWaiting), host("w", hostUnreachable)}, ActionBootstrap, "n2"},
		{"a data node is late, or has the cluster alone", true, false,
			[]probeResult{host("n2", hostUnreachable), host("w", hostWaiting)}, ActionWait, "may hold the cluster"},
		{"nobody is there", true, false, []probeResult{host("n2", hostUnreachable), host("w", hostUnreachable)},
			ActionWait, "no other host is waiting yet"},
		{"another one begins", false, false, []probeResult{host("n1", hostWaiting), host("w", hostWaiting)}, ActionWait, "first data node"},
		{"the first one is away", false, false, []probeResult{host("n1", hostUnreachable), host("w", hostWaiting)},
			ActionWait, "first data node"},
		{"the first one has begun", false, false, []probeResult{host("n1", hostMember), host("w", hostWaiting)},
			ActionJoin, "n1 is a member"},
		{"the first one has no token yet", false, false,
			[]probeResult{host("n1", hostUnverified), host("w", hostWaiting)}, ActionWait, "n1 says why"},
		{"a late one", false, false, []probeResult{host("n1", hostMember), host("w", hostUnverified)}, ActionJoin, "n1"},

		{"the first one was made again", true, false, []probeResult{host("n2", hostMember, registeredAs("n1")),
			host("w", hostUnverified, registeredAs("n1"))}, ActionRefuse, "On n2: pgha member replace n1"},
		{"and the secret is forgotten", true, false, []probeResult{host("n2", hostUnverified, registeredAs("n1")),
			host("w", hostUnverified, registeredAs("n1"))}, ActionRefuse, "On n2: pgha member replace n1"},
		{"and the witness is asked first", true, false, []probeResult{host("w", hostUnverified, registeredAs("n1")),
			host("n2", hostUnverified, registeredAs("n1"))}, ActionRefuse, "On n2: pgha member replace n1"},
		{"and has another address, so that nobody lets it in", true, false,
			[]probeResult{host("n2", hostUnreachable), host("w", hostUnreachable)}, ActionWait, "no other host is waiting yet"},
		{"and the witness too", true, false, []probeResult{host("n2", hostUnverified, registeredAs("n1")), host("w", hostWaiting)},
			ActionRefuse, "pgha member replace n1"},
		{"and n2 does not know the address", true, false,
			[]probeResult{host("n2", hostUnverified), host("w", hostWaiting)}, ActionWait, "n2 says why"},
		{"another one was made again", false, false, []probeResult{host("n1", hostMember, registeredAs("n2")),
			host("w", hostUnverified, registeredAs("n2"))}, ActionRefuse, "On n1: pgha member replace n2"},

		{"a join was interrupted", false, true,
			[]probeResult{host("n1", hostMember, registeredAs("n2")), host("w", hostWaiting)}, ActionJoin, "n1"},
		{"and its cluster is away", true, true, []probeResult{host("n2", hostUnreachable), host("w", hostWaiting)},
			ActionWait, "interrupted"},

		{"something answers that is not understood", true, false,
			[]probeResult{host("n2", hostUnverified, notPgha), host("w", hostWaiting)}, ActionWait, "n2 says why"},
		{"another file", true, false, []probeResult{host("n2", hostOtherPlan), host("w", hostWaiting)}, ActionWait, "n2 says why"},
		{"another secret", true, false, []probeResult{host("n2", hostWaiting), host("w", hostOtherSecret)}, ActionWait, "w says why"},
		{"hosts of two clusters", false, false, []probeResult{host("n1", hostMember), host("w", hostUnverified, inCluster("B"))},
			ActionRefuseForeign, "n1 and w belong to different clusters"},
		{"a host of a cluster with another name", true, false,
			[]probeResult{host("n2", hostUnverified, func(h *probeResult) { h.cluster = "shop" }), host("w", hostWaiting)},
			ActionRefuseForeign,
			"n2 is a node of cluster shop, but the file describes cluster main"},
	} {
		got, reason := decideAction(observation{cluster: "main", isBootstrapNode: tc.bootstrap,
			joinInterrupted: tc.interrupted, others: tc.others})
		if got != tc.want || !strings.Contains(reason, tc.wantReason) {
			t.Errorf("%s: %d, %s; want %d, %q", tc.name, got, reason, tc.want, tc.wantReason)
		}
	}
}

// For any combination of states, only the first data node bootstraps, and only if no other host may hold a cluster.
func TestBootstrapsOnlyAmongFreshHosts(t *testing.T) {
	all := []hostState{hostUnreachable, hostWaiting, hostOtherPlan, hostOtherSecret, hostMember, hostUnverified}
	for _, a := range all {
		for _, b := range all {
			for _, bootstrap := range []bool{true, false} {
				o := observation{isBootstrapNode: bootstrap,
					others: []probeResult{{node: config.PlannedNode{Name: "a", Role: cluster.RoleData}, state: a},
						{node: config.PlannedNode{Name: "b"}, state: b}}}
				action, _ := decideAction(o)
				both := []hostState{a, b}
				allowed := bootstrap && a != hostUnreachable && slices.Contains(both, hostWaiting) &&
					!slices.ContainsFunc(both, func(s hostState) bool { return s != hostWaiting && s != hostUnreachable })
				if (action == ActionBootstrap) != allowed {
					t.Errorf("founder %t, others %v: begins %t", bootstrap, both, action == ActionBootstrap)
				}
			}
		}
	}
}
