//go:build full && !race

package gate

import (
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

// rules are those that can be taken out, each with a seed whose schedule then breaks an
// invariant. A change of the simulation gives the seeds other schedules: the test then
// looks for one, which takes a minute for all, and says what to note here.
var rules = map[guards]struct {
	name string
	seed uint64
}{
	guardLeader: {"leader", 6342}, guardRecord: {"record", 47}, guardLease: {"lease", 210}, guardSync: {"sync", 42},
	guardSend: {"send", 868}, guardMargin: {"margin", 19}, guardAdmission: {"admission", 5}, guardQuorum: {"quorum", 21},
	guardPause: {"pause", 102}, guardOutput: {"output", 63}, guardShutFirst: {"shut first", 975},
	guardOutstanding: {"outstanding", 99}, guardOath: {"oath", 8}, guardAsk: {"ask", 19}, guardPermit: {"permit", 2904},
	guardClosed: {"closed", 511}, guardBoot: {"boot", 17279}, guardOver: {"over", 38}, guardAll: {"all", 48},
	guardAsked: {"counts from the question", 1746}, guardNeeds: {"kernel first", 206}, guardTied: {"tied", 87},
	guardNamed: {"named", 4374}, guardWatermark: {"watermark", 13},
}

// TestMutations takes out one rule at a time: the simulation must miss it.
// PGHA_BUDGET sets after how many schedules it counts as not missed, PGHA_ONLY
// the rules by name.
func TestMutations(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	budget := number(t, "PGHA_BUDGET", mutationSchedules)
	for g := guards(1); g < lastGuard; g <<= 1 {
		rule, ok := rules[g]
		if !ok {
			t.Errorf("rule %d has no name here", g)
		}
		if only := os.Getenv("PGHA_ONLY"); only != "" && !strings.Contains(","+only+",", ","+rule.name+",") {
			continue
		}
		c, bad := explore(rule.seed, 1, g)
		if bad == nil {
			c, bad = explore(1, budget, g)
		}
		switch {
		case bad == nil:
			t.Errorf("without the rule %q nothing breaks in %d schedules", rule.name, c.schedules)
		case bad.seed != rule.seed:
			t.Logf("note the seed %d for the rule %q: it breaks %s", bad.seed, rule.name, bad.what)
		default:
			t.Logf("without the rule %-12q seed %6d breaks %s", rule.name, bad.seed, bad.what)
		}
	}
}
