package major

import (
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/base/pgdata"
)

func TestDecideLogical(t *testing.T) {
	all := logicalReplication{slots: []logicalSlot{{"cdc", true}}, subscriptions: []string{"app.warehouse"}}
	unread := logicalReplication{slots: []logicalSlot{{"cdc", true}, {"old", false}}}
	for _, c := range []struct {
		name    string
		l       logicalReplication
		from    int
		losses  []string
		wantErr string
	}{
		{"none", logicalReplication{}, 15, nil, ""},
		{"from 16", all, 16, []string{"slot cdc is lost", "subscription app.warehouse is disabled"}, ""},
		{"from 17", all, 17, nil, ""},
		{"a reader is away", unread, 15, nil, "(old): start the consumers and let them catch up, or drop a slot: pgha psql -c \"SELECT pg_drop_replication_slot('old')\""},
		{"a reader is away, from 17", unread, 17, nil, "(old): start the consumers"},
	} {
		losses, err := decideLogical(c.l, c.from)
		assertRefusal(t, err, c.wantErr)
		if !slices.EqualFunc(losses, c.losses, strings.Contains) {
			t.Errorf("%s: %q", c.name, losses)
		}
		for _, check := range []bool{true, false} { // the operator must see this before confirming
			plan := preflight{step: stepBegin, from: c.from, losses: losses}.describe(api.MajorRequest{To: 18, Check: check}).String()
			for _, text := range c.losses {
				if !strings.Contains(plan, text) {
					t.Errorf("%s: the plan has no %q: %s", c.name, text, plan)
				}
			}
		}
	}
}

func TestNewServerOptions(t *testing.T) {
	control := pgdata.Control{Limits: map[string]string{"max_connections": "200"}}
	for from, want := range map[int]string{
		16: "-c max_connections=200 -c shared_preload_libraries=x",
		17: "-c max_connections=200 -c shared_preload_libraries=x -c wal_level=logical -c max_replication_slots=1000",
	} {
		if got := strings.Join(newServerOptions(control, "x", from), " "); got != want {
			t.Errorf("from %d: %s, want %s", from, got, want)
		}
	}
}
