//go:build integration || full

package dbimport

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/ops"
	"pgha/tests/kit/freeport"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/wait"
)

const (
	sourceRoles = `CREATE ROLE rds_superuser LOGIN; CREATE ROLE app LOGIN; CREATE ROLE reader; CREATE ROLE report LOGIN IN ROLE reader;
CREATE ROLE admin LOGIN REPLICATION BYPASSRLS CREATEROLE PASSWORD 'hunter''2' IN ROLE app, rds_superuser, pg_monitor;
CREATE ROLE weak LOGIN PASSWORD 'hunter''2'; ALTER ROLE report SET work_mem = '7MB'`
	sourceObjects = `CREATE EXTENSION pg_buffercache; GRANT SELECT ON pg_buffercache TO rds_superuser;
GRANT EXECUTE ON FUNCTION pg_buffercache_pages TO rds_superuser; SET ROLE app;
REVOKE TEMP ON DATABASE shop FROM PUBLIC; ALTER DATABASE shop SET search_path = "$user", "a,""b", public;
CREATE TABLE "größe*" (id serial PRIMARY KEY, name text); CREATE TABLE child () INHERITS ("größe*");
CREATE TABLE log (id int REFERENCES "größe*"); CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE);
CREATE TABLE docs (body json); ALTER TABLE docs REPLICA IDENTITY FULL; CREATE TABLE plain (id int PRIMARY KEY);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.log VALUES (1); RETURN NEW; END';
CREATE TRIGGER audit AFTER INSERT ON docs FOR EACH ROW EXECUTE FUNCTION audit();
INSERT INTO "größe*" (name) VALUES ('é'); INSERT INTO child (name) VALUES ('ü'); INSERT INTO docs VALUES ('{}');
INSERT INTO plain VALUES (1); INSERT INTO deferred VALUES (1); GRANT SELECT ON log TO reader, rds_superuser;
CREATE VIEW link AS SELECT 1 AS id; CREATE MATERIALIZED VIEW early AS TABLE link; CREATE MATERIALIZED VIEW late AS TABLE deferred;
CREATE OR REPLACE VIEW link AS TABLE late;
ALTER TABLE "größe*" ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY hide ON "größe*" USING (false);
SELECT lo_from_bytea(7, 'contract'); GRANT SELECT ON LARGE OBJECT 7 TO reader`
	sourceTraces = "SELECT (SELECT count(*) FROM pg_replication_slots) + (SELECT count(*) FROM pg_publication)"
	copies       = "SELECT count(*) FROM pg_database WHERE oid >= 16384"
)

type pair struct {
	from, to *pgserver.Server
	req      api.ImportRequest
}

// call runs a command. Each hook sees every step before it begins.
func call[In, Out any](ctx context.Context, p pair, m method[In, Out], in In, hooks ...func(string)) (Out, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	s := server{dial: p.to.Connect, command: p.to.Command, binDir: p.to.BinDir, dataDir: p.to.Dir, socketDir: p.to.Dir}
	s.logTail = func() string {
		log, _ := os.ReadFile(filepath.Join(p.to.Dir, "log"))
		return string(log)
	}
	return m.on(ctx, s, ops.NewRun("import", "test", slog.New(slog.DiscardHandler), func(l api.OperationLine) {
		for _, hook := range hooks {
			hook(l.Step)
		}
	}), in)
}

func at(prefix string, do func()) func(string) {
	return func(step string) {
		if strings.HasPrefix(step, prefix) {
			do()
			do = func() {}
		}
	}
}

// expect requires success, or an error that contains all wants.
func expect(t *testing.T, err error, wants ...string) {
	t.Helper()
	if (err != nil) != (len(wants) > 0) {
		t.Fatalf("got error %v, want %q", err, wants)
	}
	for _, want := range wants {
		if !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter") {
			t.Fatalf("got error %v, want %q and no password", err, want)
		}
	}
}

func equal(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Fatalf("got:\n%s\nwant:\n%s", got, want)
	}
}

func (p pair) start(ctx context.Context, hooks ...func(string)) error {
	_, err := call(ctx, p, (*job).start, p.req, hooks...)
	return err
}

func (p pair) finish(ctx context.Context, hooks ...func(string)) error {
	_, err := call(ctx, p, (*job).finish, api.ImportEndRequest{}, hooks...)
	return err
}

func (p pair) abort(ctx context.Context, force bool) error {
	_, err := call(ctx, p, (*job).abort, api.ImportEndRequest{Force: force})
	return err
}

func (p pair) compareAndDrop(t *testing.T) {
	t.Helper()
	state := func(s *pgserver.Server) string {
		return regexp.MustCompile(`restrict \w+`).ReplaceAllString(s.Run(t, "pg_dump", "--create", "shop"), "") +
			s.SQL(t, "shop", "TABLE early", "SELECT rolconfig, pg_has_role(oid, 'reader', 'USAGE') FROM pg_roles WHERE rolname = 'report'")
	}
	equal(t, state(p.to), state(p.from))
	p.to.SQL(t, "postgres", "DROP DATABASE shop WITH (FORCE)")
}

func startPair(t *testing.T) pair {
	t.Helper()
	port := freeport.Next(t)
	p := pair{from: pgserver.New(t), to: pgserver.Start(t, "log_statement=all", "wal_retrieve_retry_interval=100ms")}
	p.req.Source = fmt.Sprintf("postgres://admin:hunter%%272@127.0.0.1:%d/shop?sslmode=disable", port)
	p.from.Env = []string{fmt.Sprint("PGPORT=", port)}
	p.from.WriteConfig(t, "pg_hba.conf", "local all all trust\nhost all all 127.0.0.1/32 scram-sha-256\n")
	p.from.Start(t, "listen_addresses=127.0.0.1", "wal_level=logical")
	p.from.SQL(t, "postgres", sourceRoles, "CREATE DATABASE shop OWNER app TEMPLATE template0 ENCODING LATIN1")
	p.from.SQL(t, "shop", sourceObjects)
	return p
}

func TestImportBetweenServers(t *testing.T) {
	p := startPair(t)
	wait.Until(t, "the statistics of the large object, which count as a write", func() bool {
		return p.from.SQL(t, "shop", "SELECT pg_stat_get_tuples_inserted('pg_largeobject'::regclass)") == "1"
	})
	for _, c := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"refusals", p.refusals}, {"offline", p.offline}, {"online", p.online}, {"abort", p.aborts}, {"lost source", p.lostSource},
		{"unusual source", p.unusualSource}, {"rewritten and opened", p.rewrittenAndOpened}, {"materialized views", p.materializedViews},
		{"obstacles with remedies", p.remedies}, {"changed values", p.changedValues}, {"changed access", p.changedAccess},
		{"changed password", p.changedPassword},
	} {
		if !t.Run(c.name, c.run) {
			return
		}
		equal(t, p.from.SQL(t, "shop", sourceTraces)+p.to.SQL(t, "postgres", copies), "00")
		expect(t, p.abort(t.Context(), false), "no such unfinished import")
	}
	log, err := os.ReadFile(filepath.Join(p.to.Dir, "log"))
	expect(t, err)
	equal(t, string(regexp.MustCompile(".*hunter.*").Find(log)), "")
}

func (p pair) refusals(t *testing.T) {
	p.req.Source = strings.Replace(p.req.Source, "admin", "weak", 1)
	p.to.SQL(t, "postgres", "CREATE DATABASE shop")
	expect(t, p.start(t.Context()), "already exists", "cannot read public.", "row-level security", "large objects", "REPLICATION", "CREATE")
	p.req.Source = strings.Replace(p.req.Source, "%27", "", 1)
	expect(t, p.start(t.Context()), "28P01")
	equal(t, p.to.SQL(t, "postgres", "DROP DATABASE shop", "SELECT to_regrole('app'), to_regnamespace('pgha')"), "|")
}

func (p pair) offline(t *testing.T) {
	p.req.Offline = true
	expect(t, p.start(t.Context(), at("creating the indexes", func() { p.from.SQL(t, "shop", "UPDATE plain SET id = 2") })),
		"being written to (public.plain)")
	expect(t, p.finish(t.Context()), "stopped while preparing")
	expect(t, p.start(t.Context()))
	equal(t, p.to.SQL(t, "postgres", `SELECT rolcanlogin, rolcreaterole OR rolreplication OR pg_has_role(oid, 'pg_monitor', 'MEMBER')
		FROM pg_roles WHERE rolname IN ('admin', 'rds_superuser') ORDER BY rolname`), "t|f\nf|f")
	p.compareAndDrop(t)
}

func (p pair) online(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	expect(t, p.start(ctx, at("copying the tables", interrupt)), "canceled")
	expect(t, p.start(t.Context()))
	equal(t, p.to.SQL(t, "postgres", "SELECT datconnlimit FROM pg_database WHERE datname = 'shop'"), "0")
	p.from.SQL(t, "shop", `UPDATE "größe*" SET name = 'ß'; UPDATE log SET id = 1; UPDATE deferred SET id = 1; UPDATE docs SET body = '[]';
		INSERT INTO "größe*" DEFAULT VALUES; CREATE TABLE later AS SELECT 1 AS id; UPDATE later SET id = 2; ALTER TABLE log ADD extra int`)
	expect(t, p.finish(t.Context()), "schema changed", "(public.later, public.log)")
	p.from.SQL(t, "shop", "DROP TABLE later; ALTER TABLE log DROP extra; REFRESH MATERIALIZED VIEW late", "VACUUM FULL plain")
	for _, sql := range []string{"UPDATE plain SET id = 3", "UPDATE log SET id = 1"} {
		expect(t, p.finish(t.Context(), at("comparing", func() { p.from.SQL(t, "shop", sql) })), "being written to")
	}
	expect(t, p.finish(t.Context()))
	p.compareAndDrop(t)
}

func (p pair) aborts(t *testing.T) {
	p.req.Database, p.req.SkipExtensions = "other", []string{"pg_buffercache"}
	ctx, interrupt := context.WithCancel(t.Context())
	breakCopy := at("creating the replication slot", func() { p.to.SQL(t, "other", "ALTER TABLE plain ADD CHECK (id < 0)") })
	expect(t, p.start(ctx, breakCopy, func(step string) {
		if strings.Contains(step, "of 2 tables copied") {
			interrupt()
		}
	}), "canceled")
	wait.Until(t, "the status of a failing copy", func() bool {
		all, err := call(t.Context(), p, (*job).status, struct{}{})
		return err == nil && strings.Contains(all[0].Problem, "still lacks public.plain")
	})
	expect(t, p.abort(t.Context(), false))
	expect(t, p.start(t.Context()))
	equal(t, p.to.SQL(t, "other", "DELETE FROM plain", "SELECT extname FROM pg_extension"), "plpgsql")
	expect(t, p.finish(t.Context()), "public.plain (1 on the source, 0 here)")
	names, err := call(t.Context(), p, (*job).forgotten, time.Now().Add(overdue))
	expect(t, err)
	equal(t, list(names), "other")
	expect(t, p.abort(t.Context(), false))
}

func (p pair) unusualSource(t *testing.T) {
	p.from.SQL(t, "shop", "CREATE PUBLICATION feed FOR ALL TABLES", "ALTER TABLE plain ADD CONSTRAINT big CHECK (id > 9) NOT VALID")
	expect(t, p.start(t.Context()), "NOT VALID constraint (big on public.plain)")
	p.from.SQL(t, "shop", "UPDATE plain SET id = 10", "CREATE SCHEMA pgha_pooler")
	expect(t, p.start(t.Context(), at("creating the tables", func() { p.to.SQL(t, "shop", "CREATE SCHEMA pgha_pooler") })))
	p.from.SQL(t, "postgres", "ALTER DATABASE shop SET default_transaction_read_only = on")
	expect(t, p.finish(t.Context()))
	p.from.SQL(t, "postgres", "ALTER DATABASE shop RESET default_transaction_read_only")
	p.compareAndDrop(t)
	p.from.SQL(t, "shop", "DROP PUBLICATION feed", "DROP SCHEMA pgha_pooler", "ALTER TABLE plain DROP CONSTRAINT big")
}

func (p pair) rewrittenAndOpened(t *testing.T) {
	expect(t, p.start(t.Context()))
	p.from.SQL(t, "shop", "ALTER TABLE plain ALTER id TYPE int USING id * 100")
	expect(t, p.finish(t.Context()), "has rewritten public.plain,")
	p.to.SQL(t, "shop", "ALTER DATABASE shop CONNECTION LIMIT -1", "INSERT INTO deferred VALUES (42)")
	expect(t, p.finish(t.Context()), "opened by hand")
	expect(t, p.abort(t.Context(), false))
	equal(t, p.to.SQL(t, "shop", "SELECT id, datconnlimit FROM deferred, pg_database WHERE datname = 'shop'"), "42|-1")
	p.to.SQL(t, "postgres", "DROP DATABASE shop WITH (FORCE)")
}

// changedPassword checks that the subscription stops sending a rejected password, and continues with the new one.
func (p pair) changedPassword(t *testing.T) {
	logOf := func(s *pgserver.Server) string {
		log, err := os.ReadFile(filepath.Join(s.Dir, "log"))
		expect(t, err)
		return string(log)
	}
	withhold := func() string {
		names, err := call(t.Context(), p, (*job).withholdRejected, struct{}{})
		expect(t, err)
		return list(names)
	}
	failuresAfter := func(attempts int) int {
		wait.Until(t, "attempts without a password", func() bool { return strings.Count(logOf(p.to), "no password supplied") >= attempts })
		return strings.Count(logOf(p.from), "password authentication failed")
	}
	expect(t, p.start(t.Context()))
	equal(t, withhold(), "")
	p.from.SQL(t, "shop", "ALTER ROLE admin PASSWORD 'hunter3'", "SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
	wait.Until(t, "a refused worker", func() bool { return strings.Contains(lastRefusal(logOf(p.to)), "password") })
	equal(t, withhold(), "shop")
	if before, after := failuresAfter(1), failuresAfter(4); after != before {
		t.Errorf("the source has counted %d more failed logins", after-before)
	}
	p.req.Source = strings.Replace(p.req.Source, "%272", "3", 1)
	expect(t, p.start(t.Context()))
	expect(t, p.abort(t.Context(), false))
}

// lostSource checks that an abort keeps a complete database.
func (p pair) lostSource(t *testing.T) {
	expect(t, p.start(t.Context()))
	expect(t, p.finish(t.Context(), at("comparing", func() { p.from.SQL(t, "shop", "ALTER ROLE admin NOLOGIN") })), "remove the slot")
	expect(t, p.abort(t.Context(), false), "--force")
	expect(t, p.abort(t.Context(), true))
	wait.Until(t, "an inactive slot", func() bool { return p.from.SQL(t, "shop", "SELECT active FROM pg_replication_slots") == "f" })
	slot := p.from.SQL(t, "shop", "ALTER ROLE admin LOGIN", "SELECT slot_name FROM pg_replication_slots")
	found, err := call(t.Context(), p, (*job).checkRequest, p.req)
	if err != nil || !strings.Contains(strings.Join(found.Notes, " "), slot) {
		t.Errorf("the check does not report the slot: %+v, %v", found, err)
	}
	p.from.SQL(t, "shop", "SELECT pg_drop_replication_slot('"+slot+"')", "DROP PUBLICATION "+slot)
	p.compareAndDrop(t)
}

// remedies follows the advice of the check.
func (p pair) remedies(t *testing.T) {
	// From PostgreSQL 17 on, CREATE INDEX itself needs the function's path.
	p.from.SQL(t, "shop", `SET ROLE app; CREATE FUNCTION one() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
		CREATE FUNCTION plus(int) RETURNS int IMMUTABLE LANGUAGE plpgsql SET search_path = public AS 'BEGIN RETURN abs($1) + one(); END';
		CREATE INDEX sums ON plain (plus(id)); ALTER FUNCTION plus RESET search_path`)
	p.from.SQL(t, "shop", `CREATE EXTENSION earthdistance CASCADE; CREATE INDEX places ON plain USING gist (ll_to_earth(id, id))`)
	p.req.Locale = "English_United_States.1252"
	expect(t, p.start(t.Context()), "public.plus(integer)", "SET search_path FROM CURRENT", "lacks the locale English", "--locale")
	p.from.SQL(t, "shop", "ALTER FUNCTION plus SET search_path FROM CURRENT", "ALTER FUNCTION ll_to_earth SET search_path FROM CURRENT")
	p.req.Locale = "POSIX"
	expect(t, p.start(t.Context()))
	p.from.SQL(t, "shop", "ALTER TABLE plain ADD extra int", "UPDATE plain SET extra = 1", "ALTER TABLE plain DROP extra")
	wait.Until(t, "the advice to start again", func() bool {
		all, err := call(t.Context(), p, (*job).status, struct{}{})
		return err == nil && strings.Contains(all[0].Problem, "missing replicated column") &&
			strings.Contains(all[0].Problem, "import abort")
	})
	expect(t, p.abort(t.Context(), false))
	p.from.SQL(t, "shop", "DROP FUNCTION plus, one CASCADE", "DROP EXTENSION cube CASCADE")
}

// materializedViews has functions that run only in the cutover.
func (p pair) materializedViews(t *testing.T) {
	p.from.SQL(t, "shop", `SET ROLE app; CREATE SCHEMA tax; SET search_path = tax; CREATE TABLE rate (r int PRIMARY KEY);
		INSERT INTO rate VALUES (2);
		CREATE FUNCTION gross(int) RETURNS int LANGUAGE plpgsql SET search_path = tax AS 'BEGIN RETURN $1 * (SELECT r FROM rate); END';
		CREATE FUNCTION dynamic() RETURNS int LANGUAGE plpgsql SET search_path = tax AS $$BEGIN EXECUTE 'TABLE rate'; RETURN 1; END$$;
		CREATE FUNCTION sampled(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN gross($1); END';
		CREATE STATISTICS spread ON (sampled(r)) FROM rate;
		CREATE OPERATOR ### (RIGHTARG = int, FUNCTION = gross); CREATE VIEW prices AS SELECT ### 10 AS price;
		CREATE MATERIALIZED VIEW totals AS SELECT price, dynamic() FROM prices;
		ALTER FUNCTION gross RESET search_path; ALTER FUNCTION dynamic RESET search_path`)
	err := p.start(t.Context())
	expect(t, err, "tax.sampled(integer)")
	ignoresPath := p.to.SQL(t, "postgres", "SELECT current_setting('server_version_num')::int >= 170000") == "t"
	if strings.Contains(err.Error(), "tax.gross(integer)") != ignoresPath {
		t.Fatalf("REFRESH ignores the search path: %t, but the check says: %v", ignoresPath, err)
	}
	p.from.SQL(t, "shop", "ALTER FUNCTION tax.sampled SET search_path = tax; ALTER FUNCTION tax.gross SET search_path = tax")
	expect(t, p.start(t.Context()))
	rehearse := func() string {
		all, err := call(t.Context(), p, (*job).rehearse, struct{}{})
		expect(t, err)
		return all[0].Problem
	}
	if problem := rehearse(); !strings.Contains(problem, "tax.totals") || !strings.Contains(problem, "SET search_path") {
		t.Fatalf("the rehearsal misses the dynamic statement: %q", problem)
	}
	p.from.SQL(t, "shop", "ALTER DATABASE shop SET search_path = tax, public")
	if ignoresPath {
		expect(t, p.abort(t.Context(), false))
		p.from.SQL(t, "shop", "ALTER FUNCTION dynamic SET search_path FROM CURRENT")
		expect(t, p.start(t.Context()))
	}
	const populated = "SELECT string_agg(matviewname, ' ' ORDER BY matviewname) FROM pg_matviews WHERE ispopulated"
	before := p.to.SQL(t, "shop", populated)
	equal(t, rehearse(), "")
	equal(t, p.to.SQL(t, "shop", populated), before)
	expect(t, p.finish(t.Context()))
	equal(t, p.to.SQL(t, "shop", "TABLE tax.totals"), "20|1")
	p.to.SQL(t, "postgres", "DROP DATABASE shop WITH (FORCE)")
	p.from.SQL(t, "shop", `DROP SCHEMA tax CASCADE; ALTER DATABASE shop SET search_path = "$user", "a,""b", public`)
}

// changedValues damages the copy in ways that row counts miss.
func (p pair) changedValues(t *testing.T) {
	expect(t, p.start(t.Context()))
	p.to.SQL(t, "postgres", "CREATE ROLE analyst IN ROLE pg_read_all_data")
	toast := p.to.SQL(t, "postgres", "SELECT reltoastrelid::regclass FROM pg_class WHERE oid = 'pgha.imports'::regclass")
	if seen := p.to.SQL(t, "postgres", "TABLE pgha.imports", "SET ROLE analyst", "SELECT subconninfo FROM pg_subscription",
		"SELECT encode(chunk_data, 'escape') FROM "+toast); strings.Contains(seen, "hunter") || !strings.Contains(seen, "passfile") {
		t.Errorf("the source's password is readable, or no subscription is: %s", seen)
	}
	damage := at("refreshing", func() {
		p.to.SQL(t, "shop", "UPDATE plain SET id = -id", `SELECT nextval('"größe*_id_seq"'), lo_put(7, 0, 'C')`)
	})
	expect(t, p.finish(t.Context(), damage), "public.plain (other values)", "large objects (other values)", `_id_seq" (other values)`)
	var steps []string
	_, err := call(t.Context(), p, (*job).finish, api.ImportEndRequest{SkipCounts: true}, func(s string) { steps = append(steps, s) })
	if err != nil || !strings.Contains(strings.Join(steps, "\n"), "UNVERIFIED") {
		t.Errorf("without the comparison: %v, %q", err, steps)
	}
	p.to.SQL(t, "postgres", "DROP DATABASE shop WITH (FORCE)")
}

// changedAccess withdraws access during the import, and locks the application out before the cutover.
func (p pair) changedAccess(t *testing.T) {
	p.from.SQL(t, "postgres", "CREATE ROLE aws_lambda LOGIN IN ROLE reader; CREATE ROLE leaver LOGIN; CREATE ROLE intern LOGIN IN ROLE reader")
	expect(t, p.start(t.Context()))
	p.to.SQL(t, "postgres", "ALTER ROLE intern PASSWORD 'of the operator'")
	p.from.SQL(t, "postgres", "DROP ROLE leaver; REVOKE reader FROM intern; ALTER ROLE weak NOLOGIN; CREATE ROLE joiner LOGIN IN ROLE reader",
		"ALTER ROLE app SET default_transaction_read_only = on; REVOKE CONNECT ON DATABASE shop FROM PUBLIC, app",
		"GRANT CONNECT ON DATABASE shop TO admin")
	expect(t, p.finish(t.Context()))
	equal(t, p.to.SQL(t, "postgres", `SELECT rolname, rolcanlogin, pg_has_role(oid, 'reader', 'USAGE'), rolpassword IS NOT NULL,
		has_database_privilege(oid, 'shop', 'CONNECT'), EXISTS (SELECT FROM pg_db_role_setting WHERE setrole = oid)
		FROM pg_authid WHERE rolname IN ('app', 'aws_lambda', 'intern', 'joiner', 'leaver', 'weak') ORDER BY 1`),
		"app|t|f|f|t|f\naws_lambda|t|t|f|t|f\nintern|t|f|t|t|f\njoiner|t|t|f|t|f\nweak|f|f|f|t|f")
	p.to.SQL(t, "postgres", "DROP DATABASE shop WITH (FORCE)")
}
