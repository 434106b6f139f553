package gatekeeper

import (
	"testing"

	"pgha/internal/pg/postgres"
)

func TestRoleChangeMessage(t *testing.T) {
	probe := func(k postgres.Kind, pid, timeline int) postgres.Probe {
		var p postgres.Probe
		p.Kind, p.PID, p.Timeline = k, pid, timeline
		return p
	}
	for _, c := range []struct {
		name    string
		last, p postgres.Probe
		want    string
	}{
		{"nothing new", probe(postgres.Primary, 7, 2), probe(postgres.Primary, 7, 2), ""},
		{"promoted", probe(postgres.Recovery, 7, 2), probe(postgres.Primary, 7, 3), "PostgreSQL is the primary, on timeline 3"},
		{"demoted", probe(postgres.Gone, 7, 3), probe(postgres.Recovery, 8, 3), "PostgreSQL runs as a replica"},
		{"crashed", probe(postgres.Primary, 7, 3), probe(postgres.Gone, 7, 3), "PostgreSQL has stopped"},
		{"hangs", probe(postgres.Primary, 7, 3), postgres.Probe{Kind: postgres.Hung, PID: 7, Err: "no answer for 5s"},
			"PostgreSQL hangs: no answer for 5s"},
		{"answers again", probe(postgres.Hung, 7, 3), probe(postgres.Primary, 7, 3), "PostgreSQL answers again, as the primary"},
	} {
		if got := roleChangeMessage(c.last, c.p); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
