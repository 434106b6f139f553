package health

import (
	"strings"
	"testing"

	"pgha/api"
)

func TestStatusInStrictMode(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*observation)
		health api.Health
		wait   bool
	}{
		"in sync":                       {func(*observation) {}, api.Healthy, false},
		"the replica is not in sync":    {func(o *observation) { o.members[1].Sync = false }, api.Degraded, true},
		"its PostgreSQL has just ended": {func(o *observation) { o.members[1].Postgres = "" }, api.Degraded, true},
		"only its pgha is stopped": {func(o *observation) { o.members[1].Reachable, o.members[1].Postgres = false, "" },
			api.Degraded, false},
		"strict mode is off": {func(o *observation) { o.members[1].Sync, o.strict = false, false }, api.Degraded, false},
		"no primary":         {func(o *observation) { o.leader = "" }, api.NoLeader, false},
	} {
		o := healthyObservation()
		o.strict = true
		c.change(&o)
		v := explainStrict(o, assess(o))
		remedy := strings.Contains(strings.Join(v.todo, "\n"), "pgha config set strict=off")
		if v.health != c.health || strings.HasPrefix(v.text, "writes wait") != c.wait || remedy != c.wait || c.wait && v.durability.AtRisk {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

func TestCommitsAreNotAtRiskDuringPromotion(t *testing.T) {
	o := healthyObservation()
	o.leader, o.promoting, o.members[0].Reachable, o.members[1].Sync = "", "n2", false, false
	if p := evaluateDurability(o); p.AtRisk || !strings.HasSuffix(p.Text, "every acknowledged commit is on n2") {
		t.Errorf("%+v", p)
	}
}
