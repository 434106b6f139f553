package health

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func twoSites() (w node.World) {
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
		"both disks rolled back": {func(o *observation) {
			o.leader, o.members[0].Postgres, o.members[0].LacksCommits, o.members[1].LacksCommits = "", api.Replica, true, true
		}, api.NoLeader, "run systemctl stop pgha on n1 and n2, then on r1: pgha site move"},
		"remote node is ahead": {func(o *observation) { down(o, 0); o.leader, o.members[1].Sync, o.members[3].LSN = "", false, 1 },
			api.NoLeader, "r1 in site west has the newest data; only if n1 is lost for good"},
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

func TestSilentSiteNetworks(t *testing.T) {
	for addr, want := range map[string]string{
		"10.1.2.3": "10.0.0.0/8", "192.0.2.7": "192.0.2.0/24", "fd00:1::7": "fc00::/7", "2001:db8:1:2::7": "2001:db8:1::/48",
	} {
		w := twoSites()
		w.Members[3].Addr = netip.MustParseAddr(addr)
		if got := w.SilentSiteNetworks("n1", nil); len(got) != 1 || got[0].String() != want {
			t.Errorf("%s is silent: %v, want %s", addr, got, want)
		}
		if got := w.SilentSiteNetworks("n1", map[string]api.Report{"r1": {}}); len(got) != 0 {
			t.Errorf("%s answers: %v", addr, got)
		}
	}
}
