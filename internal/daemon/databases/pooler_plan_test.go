package databases

import (
	"slices"
	"testing"

	"pgha/internal/node"
	"pgha/internal/pg/pgbouncer"
)

func TestDecideLookups(t *testing.T) {
	type answer = node.Result[pgbouncer.Needs]
	central := answer{}
	each := answer{Value: pgbouncer.Needs{EachDatabase: true}}
	old := answer{Value: pgbouncer.Needs{Former: true}}
	down := answer{Err: node.ErrUnresponsive}
	both := []pgbouncer.Lookup{pgbouncer.FormerLookup, pgbouncer.CurrentLookup}
	former, current := both[:1], both[1:]
	for _, c := range []struct {
		name            string
		answers         []answer
		oneVersion      bool
		database        string
		install, remove []pgbouncer.Lookup
	}{
		{"a user's database", []answer{central, central}, true, "app", nil, both},
		{"the database for all lookups", []answer{central, central}, true, "postgres", current, former},
		{"one PgBouncer 1.18", []answer{each, central}, true, "app", current, former},
		{"an older data node", []answer{central, old}, false, "app", former, nil},
		{"the last node on trial", []answer{old, central}, true, "postgres", both, nil},
		{"an older witness", []answer{central, central}, false, "app", nil, nil},
		{"a node is down", []answer{down, central}, true, "postgres", current, nil},
		{"no pooler runs yet", []answer{down, down}, true, "postgres", nil, nil},
		{"off", nil, true, "postgres", nil, both},
		{"off during an upgrade", nil, false, "app", nil, nil},
	} {
		install, remove := decideLookups(c.answers, c.oneVersion).changes(c.database)
		if !slices.Equal(install, c.install) || !slices.Equal(remove, c.remove) {
			t.Errorf("%s: installs %v and removes %v, want %v and %v", c.name, install, remove, c.install, c.remove)
		}
	}
}
