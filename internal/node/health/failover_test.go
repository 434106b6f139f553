package health

import (
	"strings"
	"testing"

	"pgha/api"
)

// A replica that cannot serve every database does not cover the loss of the primary, but is still promoted.
func TestDeficientCandidateDegradesCluster(t *testing.T) {
	o := healthyObservation()
	o.members[1].Fails = []string{"cannot open database laden: it has no locale de_DE.utf8", "x"}
	v := assess(o)
	if want := "n1 must not fail now: n2 cannot open database laden: it has no locale de_DE.utf8 (and 1 more)"; v.survives ||
		v.health != api.Degraded || v.text != want {
		t.Errorf("survives: %t, %s: %q, want %q", v.survives, v.health, v.text, want)
	}
	o.leader, o.unreachableLeader = "", "n1"
	o.members[0].Reachable, o.members[0].Postgres = false, ""
	if todo := strings.Join(assess(o).todo, "\n"); !strings.Contains(todo, "takes over automatically") {
		t.Errorf("while the primary is silent: %s", todo)
	}
	o = healthyObservation()
	o.members[0].Fails = []string{"has no library x"} // the primary reports this as its own problem
	if v := assess(o); !v.survives {
		t.Errorf("the primary is its own successor: %s", v.text)
	}
}
