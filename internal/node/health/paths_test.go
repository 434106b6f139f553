package health

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"pgha/api"
)

func TestBrokenPathIsNoStoppedNode(t *testing.T) {
	harmful := regexp.MustCompile(`systemctl start|bring back|member replace|recover quorum|pgha failover|no primary now|\(down\)`)
	for name, tc := range map[string]struct {
		cutOff []int
		change func(*observation)
		health api.Health
		text   string
	}{
		"replica": {[]int{1}, func(*observation) {}, api.Degraded, "n2 does not answer"},
		"witness": {[]int{2}, func(*observation) {}, api.Degraded, "w does not answer"},
		"primary": {[]int{0}, func(o *observation) {
			o.self, o.leader, o.unreachableLeader = "n2", "", "n1"
			o.members[1].Sync = false
		}, api.NoLeader, "through this node"},
		"all":              {[]int{1, 2}, func(o *observation) { o.quorum = false }, api.NoLeader, "n2 and w, where pgha runs"},
		"all, and serving": {[]int{1, 2}, func(o *observation) { o.hasView, o.servingPeer = false, "n1" }, api.Unknown, "n1 still accepts"},
	} {
		o := healthyObservation()
		tc.change(&o)
		for _, i := range tc.cutOff {
			m := &o.members[i]
			m.Reachable, m.Postgres, m.PathFault = false, "", api.LargePacketsLost
		}
		v := assess(o)
		if v.health != tc.health || !strings.Contains(v.text, tc.text) || !strings.Contains(v.todo[0], "MTU") {
			t.Errorf("%s: %s: %s: %q", name, v.health, v.text, v.todo)
		}
		advice := fmt.Sprint(v.todo, v.next, v.conditions, v.durability, o.members[tc.cutOff[0]].EtcdText())
		if harmful.MatchString(advice) {
			t.Errorf("%s: %s", name, advice)
		}
		if got := v.conditions.With(api.CodeMemberUnreachable); len(got) != len(tc.cutOff) {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestStoppedNodeBesideBrokenPath(t *testing.T) {
	o := healthyObservation()
	o.quorum = false
	o.members[1].Reachable, o.members[2].Reachable, o.members[2].PathFault = false, false, api.LargePacketsLost
	if got := assess(o).next.String(); !strings.Contains(got, "pgha runs on w") || !strings.Contains(got, "bring back n2 (") {
		t.Error(got)
	}
}
