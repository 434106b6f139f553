//go:build full

package workload

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/wait"
)

type testServer struct {
	*pgserver.Server
	server
}

func startServer(t *testing.T, settings ...string) testServer {
	s := testServer{Server: pgserver.Start(t, settings...)}
	conn := s.session(t, "")
	s.server = server{
		node:  "n1",
		read:  func(_ context.Context, read func(*pgx.Conn) error) error { return read(conn) },
		local: pgsession.Local{SocketDir: s.Dir, Port: 5432, User: "postgres", Timeout: time.Minute},
	}
	return s
}

func (s testServer) session(t *testing.T, sql string) *pgx.Conn {
	conn, err := s.Connect(t.Context(), "postgres")
	must.Succeed(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	_, err = conn.Exec(t.Context(), "SET application_name = shop; "+sql)
	must.Succeed(t, err)
	return conn
}

// block starts a statement that waits for a lock.
func (s testServer) block(t *testing.T, sql string) {
	conn := s.session(t, "")
	query := fmt.Sprint("SELECT wait_event_type FROM pg_stat_activity WHERE pid = ", conn.PgConn().PID())
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { _, _ = conn.Exec(t.Context(), sql) })
	wait.Until(t, "the wait", func() bool { return s.SQL(t, "postgres", query) == "Lock" })
}

func (s testServer) runRemedy(t *testing.T, c api.Condition) {
	t.Helper()
	script := strings.NewReplacer("pgha psql", s.BinDir+"/psql", " --node n1", "").Replace(c.Remedy[strings.Index(c.Remedy, "pgha psql"):])
	if out, err := s.Command(t.Context(), "/bin/sh", "-c", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", c.Remedy, err, out)
	}
}

// requireLasting checks that an hour in the current state gives one finding for each of wants.
func requireLasting(t *testing.T, find finder, wants ...string) api.Conditions {
	t.Helper()
	_, err := find(t.Context(), time.Now())
	must.Succeed(t, err)
	found, err := find(t.Context(), time.Now().Add(time.Hour))
	must.Succeed(t, err)
	if len(found) != len(wants) {
		t.Fatalf("got %v, want %q", found, wants)
	}
	for i, want := range wants {
		if !strings.Contains(found[i].Message, want) {
			t.Fatalf("got %v, want %q", found[i], want)
		}
	}
	return found
}

// findSlowQueues spares a test the wait until its transactions count as slow.
func (s testServer) findSlowQueues() finder {
	check := &sessionCheck{server: s.server}
	return func(ctx context.Context, now time.Time) (api.Conditions, error) {
		all, err := s.sessions(ctx)
		for i := range all {
			all[i].Seconds += sessionInterval.Seconds()
		}
		return check.findQueues(ctx, all, now), err
	}
}

func TestLockQueueOutlastsItsSessions(t *testing.T) {
	s := startServer(t)
	find := s.findSlowQueues()
	s.SQL(t, "postgres", "CREATE TABLE public.a AS SELECT 0 AS i", "CREATE UNIQUE INDEX ON public.a (i)", "CREATE TABLE public.b ()")
	first := s.session(t, "BEGIN; UPDATE public.a SET i = 1")
	s.block(t, "UPDATE public.a SET i = 2")
	before := requireLasting(t, find, "on public.a")[0]
	must.Succeed(t, first.Close(t.Context()))
	wait.Until(t, "the update", func() bool { return s.SQL(t, "postgres", "TABLE public.a") == "2" })
	for _, sql := range []string{"INSERT INTO public.a VALUES (3)", "INSERT INTO public.a VALUES (4)", "TRUNCATE public.b"} {
		s.session(t, "BEGIN; "+sql)
		s.block(t, sql)
	}
	found, err := find(t.Context(), time.Now().Add(time.Hour))
	if err != nil || len(found) != 1 || found[0].Subject != before.Subject || before.Subject != "postgres.public.a" {
		t.Errorf("after %+v: got %+v, %v", before, found, err)
	}
	if found, _ = find(t.Context(), time.Now().Add(2*time.Hour)); len(found) != 2 {
		t.Errorf("want a finding for each table, got %v", found)
	}
}

func TestLockQueues(t *testing.T) {
	s := startServer(t, "max_prepared_transactions=1")
	find := s.findSlowQueues()
	s.SQL(t, "postgres", "CREATE TABLE public.a AS SELECT 1 AS i", "CREATE TABLE public.b (i int)")
	s.session(t, "BEGIN; SELECT pg_advisory_lock(1); INSERT INTO public.b VALUES (1)")
	s.block(t, "SELECT pg_advisory_lock(1)")
	s.block(t, "CREATE INDEX CONCURRENTLY ON public.b (i)")
	requireLasting(t, find)
	s.SQL(t, "postgres", "BEGIN; UPDATE public.a SET i = 2; PREPARE TRANSACTION 'it''s \"$x\"\n\\'")
	s.block(t, "UPDATE public.a SET i = i + 10")
	s.runRemedy(t, requireLasting(t, find, `on public.a in database "postgres"`)[0])
	wait.Until(t, "the update", func() bool { return s.SQL(t, "postgres", "TABLE public.a") == "11" })
	requireLasting(t, find)
}

func TestHolders(t *testing.T) {
	s := startServer(t, "max_prepared_transactions=1", "wal_level=logical")
	check := &vacuumCheck{server: s.server}
	s.SQL(t, "postgres", "SELECT pg_create_logical_replication_slot('forgotten', 'pgoutput')", "SELECT txid_current()",
		"BEGIN; SELECT txid_current(); PREPARE TRANSACTION 'orphan'")
	reader := s.session(t, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
	s.SQL(t, "postgres", "DO 'BEGIN FOR i IN 1..1100 LOOP PERFORM txid_current(); COMMIT; END LOOP; END'")
	for _, c := range requireLasting(t, check.find, "slot forgotten", `prepared transaction "orphan"`) {
		s.runRemedy(t, c)
	}
	session := fmt.Sprint("session ", reader.PgConn().PID())
	if c := requireLasting(t, check.find, session)[0]; c.Subject != "session postgres@postgres (shop)" {
		t.Errorf("the subject is %q", c.Subject)
	}
	_, err := reader.Exec(t.Context(), `COMMIT; CREATE TEMP TABLE "Old rows" (note text)`)
	must.Succeed(t, err)
	requireLasting(t, check.find)
	s.SQL(t, "postgres", "UPDATE pg_class SET relfrozenxid = '3700000000' WHERE relname = 'Old rows'",
		"UPDATE pg_database SET datfrozenxid = '3700000000' WHERE datname = 'postgres'")
	if c := requireLasting(t, check.find, `."Old rows"`)[0]; c.Subject != `temporary postgres."Old rows"` {
		t.Errorf("the subject is %q", c.Subject)
	}
	wraparound := s.explainWraparound(t.Context(), "postgres", api.Wraparound("postgres", "transaction", 13e8)[0])
	s.runRemedy(t, wraparound)
	_, err = reader.Exec(t.Context(), `TABLE "Old rows"; DISCARD TEMP`) // only the application gives up its table
	must.Succeed(t, err)
	s.runRemedy(t, wraparound)
	if s.SQL(t, "postgres", "SELECT max(age(datfrozenxid)) < 1e6 FROM pg_database") != "t" {
		t.Error("the database is still old")
	}
}

// The real threshold needs 12 GB, so this test fills two files and scales their number.
func TestMultiXactMembers(t *testing.T) {
	s := startServer(t)
	s.SQL(t, "postgres", "ALTER DATABASE template0 ALLOW_CONNECTIONS true", // the server has no autovacuum
		"CREATE TABLE public.a AS SELECT generate_series(1, 27000) AS i",
		`DO 'DECLARE place tid; BEGIN FOR place IN SELECT ctid FROM public.a FOR SHARE LOOP
			BEGIN PERFORM FROM public.a WHERE ctid = place FOR UPDATE; RAISE division_by_zero; EXCEPTION WHEN division_by_zero THEN END;
		END LOOP; END'`, "CHECKPOINT")
	for databases := 3; databases >= 0; databases-- {
		states, err := queryRows[vacuumState](t.Context(), s.server, vacuumStateSQL)
		must.Succeed(t, err)
		states[0].MemberSegments *= memberSegments / 2
		found := states[0].memberFindings()
		if len(found) != min(databases, 1) {
			t.Fatalf("with %d databases to vacuum: %+v", databases, states)
		}
		for _, c := range found {
			s.runRemedy(t, c)
		}
	}
}

func TestCrashesInLog(t *testing.T) {
	s := startServer(t, "logging_collector=on", "log_destination=stderr,csvlog", "log_filename=a.log", "log_timezone=UTC")
	log := logFollower{dataDir: filepath.Join(s.Dir, "data"), logDir: filepath.Join(s.Dir, "data", "log")}
	defer log.close()
	var parser crashParser
	var crashes []crash
	read := func() {
		must.Succeed(t, log.follow(func(line []byte) {
			if c, ok := parser.parse(line); ok {
				crashes = append(crashes, c)
			}
		}))
	}
	awaitCrash := func(count int, cause string) {
		wait.Until(t, cause, func() bool { read(); return len(crashes) >= count })
		if len(crashes) != count || !strings.Contains(crashes[count-1].cause, cause) {
			t.Fatalf("got %+v, want %s", crashes, cause)
		}
	}
	wait.Until(t, "the log", func() bool { read(); return log.file != nil })
	for i, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSEGV} {
		victim := s.session(t, "DO $$BEGIN RAISE LOG '"+string(orphanMessage)+"'; END$$")
		must.Succeed(t, syscall.Kill(int(victim.PgConn().PID()), signal))
		awaitCrash(i+1, fmt.Sprintf("signal %d", signal))
		must.Succeed(t, os.Rename(filepath.Join(log.logDir, "a.csv"), filepath.Join(log.logDir, "rotated.csv")))
		wait.ForSuccess(t, "the recovery", func(ctx context.Context) error {
			return s.Command(ctx, s.BinDir+"/psql", "-c", "SELECT pg_rotate_logfile()").Run()
		})
		wait.Until(t, "the new log", func() bool {
			read()
			info, err := os.Stat(filepath.Join(log.logDir, "a.csv"))
			return err == nil && log.isReading(info)
		})
	}
	s.session(t, "")
	must.Succeed(t, syscall.Kill(crashes[0].postmaster, syscall.SIGKILL))
	awaitCrash(3, "postmaster")
	wait.ForSuccess(t, "a server for the cleanup to stop", func(ctx context.Context) error {
		return s.Command(ctx, s.BinDir+"/pg_ctl", "start", "-l", s.Dir+"/log", "-o", "-c listen_addresses= -F -k "+s.Dir).Run()
	})
}
