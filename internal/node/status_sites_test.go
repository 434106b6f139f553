package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func twoSites() (w World) {
	w.View.Leader, w.Members = "n1", []cluster.Member{{Name: "n1", Role: cluster.RoleData}, {Name: "n2", Role: cluster.RoleData},
		{Name: "w", Role: cluster.RoleWitness}, {Name: "r1", Role: cluster.RoleData, Site: "west"}}
	return w
}

func TestAssessWithSites(t *testing.T) {
	down := func(o *observation, members ...int) {
		for _, i := range members {
			o.members[i].Reachable, o.members[i].Postgres = false, ""
		}
	}
	primaryInWest := func(o *observation) { o.leader, o.members[3].Remote = "r1", false }
	for name, c := range map[string]struct {
		change func(*observation)
		health api.Health
		want   string
	}{
		"healthy":     {func(*observation) {}, api.Healthy, "survivable"},
		"remote down": {func(o *observation) { down(o, 3) }, api.Degraded, "survivable"},
		"lagging":     {func(o *observation) { o.sites.at = o.sites.at.Add(2 * time.Minute) }, api.Degraded, "r1 in site west may lack"},
		"unfinished":  {primaryInWest, api.Degraded, "repeat pgha site move on r1"},
		"moving":      {func(o *observation) { primaryInWest(o); o.sites.moving = true }, api.Healthy, ""},
		"one data node": {func(o *observation) { o.members = slices.Delete(o.members, 1, 3) }, api.Degraded,
			"second data node to the active site"},
		"site lost":       {func(o *observation) { down(o, 0, 1, 2); o.leader = "" }, api.NoLeader, "site main does not answer"},
		"witness is left": {func(o *observation) { down(o, 0, 1); o.leader = "" }, api.NoLeader, "run on r1: pgha site move"},
		"sealed": {func(o *observation) { down(o, 3); o.leader, o.sites.sealedBy = "", "r1" }, api.NoLeader,
			"pgha site move --allow-data-loss"},
	} {
		o := healthyObservation()
		o.members = append(o.members,
			api.MemberStatus{Name: "r1", Role: cluster.RoleData, Reachable: true, Postgres: api.Replica, Etcd: api.EtcdLearner})
		o.applySites(twoSites(), map[string]api.Report{"r1": {RecoveryPoint: time.Now().Add(-time.Hour), ClockOffset: -time.Hour}})
		c.change(&o)
		v := assess(o)
		if got := v.text + "; " + strings.Join(v.todo, "; "); v.health != c.health || !strings.Contains(got, c.want) {
			t.Errorf("%s: %s: %s", name, v.health, got)
		}
	}
}

func TestSiteQuorumAdvice(t *testing.T) {
	for self, want := range map[string]bool{"n2": true, "r1": false} {
		got := strings.Join(siteQuorumAdvice(self, cluster.RoleData, twoSites(), []string{"r1"}, KnownState{}), "; ")
		if strings.Contains(got, "recover quorum") != want || strings.Contains(got, "r1") {
			t.Errorf("%s: %s", self, got)
		}
	}
}

func TestTagsWithSites(t *testing.T) {
	for _, c := range []struct {
		leader, movingTo   string
		async              bool
		noSync, noFailover string
	}{
		{"n1", "", false, "r1", ""}, {"n1", "", true, "r1", "r1"},
		{"n1", "r1", true, "n1n2", ""}, {"r1", "r1", false, "n1n2", ""}, {"r1", "", true, "r1", ""},
	} {
		w, noSync, noFailover := twoSites(), "", ""
		w.View.Leader, w.MovingTo, w.Settings.Async = c.leader, c.movingTo, c.async
		for _, m := range append(w.DataNodesIn("main"), w.DataNodesIn("west")...) {
			if w.Tags(m).NoSync {
				noSync += m.Name
			}
			if w.Tags(m).NoFailover {
				noFailover += m.Name
			}
		}
		if noSync != c.noSync || noFailover != c.noFailover {
			t.Errorf("%+v: nosync %q, nofailover %q", c, noSync, noFailover)
		}
	}
}

func TestRemoteLagIsUnknownWithoutPrimary(t *testing.T) {
	for leader, want := range map[string]int64{"n1": 0, "": -1} {
		o := observation{leader: leader, members: []api.MemberStatus{{Name: "r1"}}}
		if o.applySites(twoSites(), nil); o.members[0].LagBytes != want {
			t.Errorf("primary %q: lag %d, want %d", leader, o.members[0].LagBytes, want)
		}
	}
}
