package programs

import (
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestPrimaryDistance(t *testing.T) {
	w := node.World{Members: []cluster.Member{{Name: "n1"}, {Name: "r1", Site: "west"}}}
	var n1, r1 primaryDistance
	now := time.Now()
	for _, step := range []struct {
		name                     string
		after                    time.Duration
		active, movingTo, leader string
		n1, r1                   bool
	}{
		{"settled", 0, "", "", "n1", false, true},
		{"a failover", time.Minute, "", "", "", false, true},
		{"a site move begins", time.Minute, "", "r1", "n1", true, true},
		{"it is interrupted after the switchover", time.Minute, "", "", "r1", true, true},
		{"the new site has no leader yet", time.Minute, "west", "", "", true, true},
		{"sessions may still wait", time.Second, "west", "", "r1", true, true},
		{"settled again", time.Minute, "west", "", "r1", true, false},
	} {
		now, w.Settings.Site, w.MovingTo, w.View.Leader = now.Add(step.after), step.active, step.movingTo, step.leader
		if a, b := n1.observe(w, "n1", now), r1.observe(w, "r1", now); a != step.n1 || b != step.r1 {
			t.Errorf("%s: distant is %t on n1 and %t on r1", step.name, a, b)
		}
	}
}
