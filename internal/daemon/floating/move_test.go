package floating

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/switchover"
)

func TestDecideMove(t *testing.T) {
	replica := func(name string, sync bool) switchover.Member {
		status := api.MemberStatus{Name: name, Role: cluster.RoleData, Reachable: true, Postgres: api.Replica, Sync: sync}
		return switchover.Member{MemberStatus: status, Streaming: true}
	}
	addThird := func(o *moveObservation) {
		o.Members = append(o.Members, replica("n3", false))
		o.links["n3"] = api.LinkUp
	}
	for name, c := range map[string]struct {
		change          func(*moveObservation)
		target, blocker string
	}{
		"a replica with a link":    {change: func(*moveObservation) {}, target: "n2"},
		"the link is back":         {change: func(o *moveObservation) { o.downFor = 0 }},
		"a short interruption":     {change: func(o *moveObservation) { o.downFor = linkDownDelay - 1 }},
		"another primary":          {change: func(o *moveObservation) { o.Leader = "n2" }},
		"no primary":               {change: func(o *moveObservation) { o.Leader = "" }},
		"both links down":          {change: func(o *moveObservation) { o.links["n2"] = api.LinkDown }, blocker: "down too"},
		"an unreliable link":       {change: func(o *moveObservation) { o.links["n2"] = api.LinkRecovering }, blocker: "less than 30s"},
		"an older replica":         {change: func(o *moveObservation) { o.links["n2"] = "" }, blocker: "run pgha switchover"},
		"the replica is down":      {change: func(o *moveObservation) { o.Members[2].Reachable = false }, blocker: "does not answer"},
		"not in sync":              {change: func(o *moveObservation) { o.Members[2].Sync = false }, blocker: "not in sync"},
		"paused":                   {change: func(o *moveObservation) { o.Paused = true }, blocker: "paused"},
		"only a remote replica":    {change: func(o *moveObservation) { o.Members[2].Remote = true }, blocker: "no replica"},
		"the primary has returned": {change: func(o *moveObservation) { o.downFor = 2 * o.sinceMove }, blocker: "just returned"},
		"it returned long ago":     {change: func(o *moveObservation) { o.downFor, o.sinceMove = time.Hour, moveInterval }, target: "n2"},
		"three nodes":              {change: addThird, target: "n2"},
		"only the asynchronous replica has a link": {target: "n3", change: func(o *moveObservation) {
			addThird(o)
			o.links["n2"] = api.LinkDown
		}},
	} {
		o := moveObservation{self: "n1", downFor: linkDownDelay, sinceMove: time.Minute, links: map[string]api.LinkState{"n2": api.LinkUp}}
		o.Leader = "n1"
		o.Members = []switchover.Member{
			{MemberStatus: api.MemberStatus{Name: "n1", Role: cluster.RoleData, Reachable: true, Postgres: api.Primary}},
			{MemberStatus: api.MemberStatus{Name: "witness", Role: cluster.RoleWitness, Reachable: true}},
			replica("n2", true),
		}
		c.change(&o)
		target, blocker := decideMove(o)
		if target != c.target || (blocker == nil) != (c.blocker == "") || !strings.Contains(fmt.Sprint(blocker), c.blocker) {
			t.Errorf("%s: got %q, %v", name, target, blocker)
		}
	}
}

func TestLinkHistory(t *testing.T) {
	var h linkHistory
	start := time.Now()
	for _, step := range []struct {
		second, downFor time.Duration
		up              bool
		want            api.LinkState
	}{
		{0, 0, true, api.LinkUp},
		{2, 0, false, api.LinkDown},
		{6, 4, false, api.LinkDown},
		{8, 0, true, api.LinkRecovering},
		{10, 0, false, api.LinkDown},
		{12, 0, true, api.LinkRecovering},
		{40, 0, true, api.LinkRecovering},
		{42, 0, true, api.LinkUp},
	} {
		now := start.Add(step.second * time.Second)
		h.record(step.up, now)
		if h.state(now) != step.want || h.downFor(now) != step.downFor*time.Second {
			t.Errorf("%+v: got %s, down for %s", step, h.state(now), h.downFor(now))
		}
	}
}
