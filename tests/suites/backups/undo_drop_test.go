//go:build full

package backups

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// The fixture's subscription and prepared transaction prevent a drop. The restore springs the traps, as its plan says.
const (
	releaseFixtureSQL = `ROLLBACK PREPARED 'payment';
		ALTER SUBSCRIPTION "partner's ""feed\in""" SET (slot_name = NONE); DROP SUBSCRIPTION "partner's ""feed\in""";`
	completeFixtureSQL = `BEGIN; INSERT INTO payments VALUES (1); PREPARE TRANSACTION 'payment';
		CREATE SUBSCRIPTION "partner's ""feed\in""" CONNECTION 'host=/nonexistent' PUBLICATION prices WITH (connect = false, slot_name = prices);
		SELECT setval(oid, 1, false) FROM pg_class WHERE relnamespace = 'traps'::regnamespace AND relkind = 'S'`
)

// TestUndoDatabaseDrop drops the fixture and two of its users, and runs the printed commands.
func TestUndoDatabaseDrop(t *testing.T) {
	r := sharedRig(t)
	defer r.withBackups(t)()
	database := r.Fixture.Database()
	r.MustFail(t, "n1", []string{"restore", "--yes", "--to", "latest", "--dropped-database", database}, "never overwritten")
	r.MustRun(t, "n1", "db", "extension", "add", "--yes", database, "pg_cron")
	r.Fixture.Exec(t, releaseFixtureSQL+`ALTER DATABASE :"DBNAME" CONNECTION LIMIT 77; ALTER TABLE cron.job DISABLE ROW LEVEL SECURITY;
		CREATE ROLE author LOGIN; CREATE SCHEMA notes AUTHORIZATION author`)
	describe := func() string {
		return r.dumpDefinitions(t) + r.Fixture.Exec(t, `SELECT relrowsecurity FROM pg_class WHERE oid = 'cron.job'::regclass;
			SELECT proconfig, proacl FROM pg_proc WHERE oid = 'cron.alter_job'::regproc; SELECT rolname FROM pg_roles ORDER BY 1`)
	}
	before := describe()
	r.MustRun(t, "n1", "user", "create", "--db", database, "visitor")

	printed := r.MustRun(t, "n1", "db", "drop", "--yes", database)
	if !strings.Contains(printed, "as the superuser") {
		t.Errorf("the output does not warn of the users' functions:\n%s", printed)
	}
	r.MustRun(t, "n1", "user", "drop", "--yes", "visitor")
	r.MustRun(t, "n1", "user", "drop", "--yes", "author")
	script := "pgha() { " + bin + ` "$@"; }` + "\n"
	for line := range strings.Lines(printed) {
		if strings.HasPrefix(line, "    ") {
			script += line
		}
	}
	_, err := r.Host("n1").Run(timeoutCtx(t, 3*waitTimeout), "sh", "-ec", script)
	clustertest.Must(t, err)

	if diff := cmp.Diff(before, describe()); diff != "" {
		t.Errorf("the restored database differs (-before +after):\n%s", diff)
	}
	clustertest.AwaitTrue(t, "the restore in the audit", func() bool {
		return strings.Contains(r.MustRun(t, "n1", "logs", "audit", "--since", "1h"), "was restored")
	})
	clustertest.AwaitTrue(t, "the scheduler of pg_cron", func() bool {
		return r.Query(t, "n1", "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'pg_cron launcher'") == "1"
	})
	r.Fixture.Exec(t, "DROP SCHEMA notes; DROP ROLE author;"+completeFixtureSQL)
	r.Fixture.Check(t, safety.WrongRestoredData, r.AwaitHealthy(t).Leader)
}
