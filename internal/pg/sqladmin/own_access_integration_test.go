//go:build integration || full

package sqladmin

import (
	"testing"

	"pgha/tests/kit/must"
)

func (s server) testOwnAccess(t *testing.T) {
	conn, err := s.dial(t.Context(), maintenanceDB)
	must.Succeed(t, err)
	defer conn.Close(t.Context())
	check := func(database string, wantNamed bool) {
		t.Helper()
		var own, user, named bool
		must.Succeed(t, conn.QueryRow(t.Context(), `SELECT has_database_privilege('pgha_pooler', oid, 'CONNECT'),
			has_database_privilege('operator', oid, 'CONNECT'), datacl::text ~ 'pgha_' FROM pg_database WHERE datname = $1`,
			database).Scan(&own, &user, &named))
		if !own || user || named != wantNamed {
			t.Errorf("%s admits the pooler: %t, admits another user: %t, names a role of pgha: %t", database, own, user, named)
		}
	}
	s.mustCreateShop(t, "released")
	for _, step := range []struct {
		sql, database string
		named         bool
	}{
		{"CREATE ROLE pgha_probe; CREATE ROLE pgha_pooler; CREATE USER operator; " +
			"GRANT CONNECT ON DATABASE released TO pgha_probe, pgha_pooler", "portable", false},
		{"GRANT pg_checkpoint TO operator", "named", true},
		{"REVOKE CONNECT ON DATABASE released FROM pgha_probe, pgha_pooler; " + // as after the restore of an older dump
			"GRANT CONNECT ON DATABASE released TO pg_checkpoint", "restored", true},
		{"REVOKE pg_checkpoint FROM operator", "portable_again", false},
	} {
		must.Succeed(t, execAll(t.Context(), conn, step.sql))
		must.Succeed(t, ArrangeOwnAccess(t.Context(), conn))
		check("released", step.named)
		s.mustCreateShop(t, step.database)
		check(step.database, step.named)
	}
}
