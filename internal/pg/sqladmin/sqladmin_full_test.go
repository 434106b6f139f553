//go:build full

package sqladmin

import (
	"context"
	"testing"
	"time"
)

// TestUsersScalesToManyDatabases uses 1000 databases with 200 grants each.
func TestUsersScalesToManyDatabases(t *testing.T) {
	s := newServer(t)
	s.mustExecAs(t, "postgres", "", "postgres", `SET allow_system_table_mods = on; SET log_statement = none;
DO $$ BEGIN FOR i IN 1..500 LOOP EXECUTE format('CREATE ROLE user%s LOGIN', i); END LOOP; END $$;
CREATE TEMP TABLE shop AS SELECT * FROM pg_database WHERE datname = 'postgres';
UPDATE shop SET datallowconn = false, datacl = ARRAY(SELECT format('user%s=c/postgres', i)::aclitem FROM generate_series(1, 200) i);
INSERT INTO pg_database SELECT (jsonb_populate_record(shop, jsonb_build_object('oid', 100000 + i, 'datname', 'shop' || i))).* FROM shop, generate_series(1, 1000) i`)
	// This takes seconds on a busy machine, but ten minutes with a lookup per user.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	users, err := Users(ctx, s.dial)
	if err != nil {
		t.Fatal(err)
	}
	total := 0
	for _, u := range users {
		total += len(u.Databases)
	}
	if want := 200*1000 + 1001; total != want { // the superuser owns them all
		t.Errorf("%d users were let in %d times, want %d", len(users), total, want)
	}
}
