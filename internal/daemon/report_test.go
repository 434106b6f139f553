package daemon

import (
	"testing"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/pg/postgres"
)

// A Patroni that is away for a moment is no PostgreSQL that is away.
func TestSeenWithoutPatroni(t *testing.T) {
	silent := api.PostgresReport{State: node.NoPatroni}
	for _, tc := range []struct {
		kind postgres.Kind
		from api.PostgresReport
		want string
	}{
		{postgres.Primary, silent, api.Primary},
		{postgres.Recovery, silent, api.Replica},
		{postgres.Unknown, silent, ""},
		{postgres.Hung, silent, ""},
		{postgres.Primary, api.PostgresReport{State: "stopped"}, ""},
		{postgres.Primary, api.PostgresReport{State: "running", Role: api.Replica}, api.Replica},
	} {
		if got := withProbe(tc.from, postgres.Probe{Kind: tc.kind}).Role; got != tc.want {
			t.Errorf("%s, Patroni says %q: %q, want %q", tc.kind, tc.from.State, got, tc.want)
		}
	}
}
