//go:build integration || full

package postgres

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// testInspector inspects a server as the daemon does, with a clock that advances only between passes.
type testInspector struct {
	*Inspector
	scanner *DependencyScanner
	clock   time.Time
}

func (s *server) local() pgsession.Local {
	return pgsession.Local{SocketDir: s.dir, Port: testPort, User: "postgres"}
}

func (s *server) execIn(t *testing.T, database, sql string) {
	t.Helper()
	conn, err := s.local().Open(t.Context(), database, map[string]string{"application_name": "client", "lock_timeout": "0"})
	must.Succeed(t, err)
	_, err = conn.Exec(t.Context(), sql)
	must.Succeed(t, errors.Join(err, conn.Close(t.Context())))
}

func newTestInspector(t *testing.T, s *server, checks ...*Check) *testInspector {
	var kept pgsession.Kept
	t.Cleanup(func() { kept.Close(t.Context()) })
	connect := func(ctx context.Context) (*pgx.Conn, error) {
		return s.local().Open(ctx, "postgres", map[string]string{"application_name": "pgha internal"})
	}
	shared := func(ctx context.Context, read func(*pgx.Conn) error) error { return kept.Use(ctx, connect, read) }
	i := &testInspector{clock: time.Now(), scanner: NewDependencyScanner(s.local(), shared)}
	i.Inspector = NewInspector(s.local(), shared, append(checks, DependencyCheck)...)
	i.now = func() time.Time { return i.clock }
	return i
}

// pass runs the pass that follows 20 s after the last one.
func (i *testInspector) pass(ctx context.Context) (DependencyReport, error) {
	i.clock = i.clock.Add(20 * time.Second)
	in, err := i.Inspect(ctx)
	if err != nil {
		return DependencyReport{}, err
	}
	return i.scanner.Scan(ctx, in)
}

// await runs passes until a report satisfies want. No finding grows old meanwhile, so only a change can cause a visit.
func (i *testInspector) await(t *testing.T, desc string, want func(DependencyReport) bool) {
	t.Helper()
	wait.Until(t, desc, func() bool {
		for _, d := range i.last.Databases {
			for c, f := range d.Findings {
				f.readAt = i.clock
				d.Findings[c] = f
			}
		}
		report, err := i.pass(t.Context())
		return err == nil && want(report)
	})
}

func (i *testInspector) awaitQuiet(t *testing.T) {
	t.Helper()
	var before time.Time
	i.await(t, "a pass without a new session", func(r DependencyReport) bool {
		repeated := i.scanner.checkedAt.Equal(before)
		before = i.scanner.checkedAt
		return repeated && r.Unscanned == 0 && i.last.Visits == 0
	})
}

func TestInspectorFollowsChanges(t *testing.T) {
	s := newServer(t, "autovacuum = off")
	s.ctl(t, "start")
	s.exec(t, "CREATE DATABASE app")
	replica := s.standby(t, "n2")
	replica.ctl(t, "start")
	failing := &Check{PrimaryOnly: true, Rest: 10000 * time.Hour, Read: func(ctx context.Context, conn *pgx.Conn) (any, error) {
		return conn.Exec(ctx, "CREATE TABLE public.forbidden ()")
	}}
	onPrimary, onReplica := newTestInspector(t, s, failing), newTestInspector(t, replica, failing)
	onPrimary.awaitQuiet(t)
	onReplica.awaitQuiet(t)
	if f := onPrimary.last.Databases[0].Findings[failing]; f.Failures != 1 || f.Value != nil {
		t.Errorf("a check that writes and then rests has the finding %+v, want one failure", f)
	}
	if _, ran := onReplica.last.Databases[0].Findings[failing]; ran {
		t.Error("a check for the primary ran on the replica")
	}

	library := filepath.Join(s.dir, "own.so")
	must.Succeed(t, os.Symlink(filepath.Join(filepath.Dir(s.bin), "lib", "pg_trgm.so"), library))
	listsLibrary := func(missing bool) func(DependencyReport) bool {
		return func(r DependencyReport) bool {
			return slices.ContainsFunc(r.Dependencies, func(d Dependency) bool { return d.Name == library && d.Missing == missing })
		}
	}
	s.execIn(t, "app", "CREATE FUNCTION public.f(text, text) RETURNS real LANGUAGE c AS '"+library+"', 'similarity'")
	for _, i := range []*testInspector{onPrimary, onReplica} {
		i.await(t, "the new function's library", listsLibrary(false))
		i.awaitQuiet(t)
	}
	must.Succeed(t, os.Remove(library))
	onPrimary.await(t, "the primary to miss the library", listsLibrary(true))
	onReplica.await(t, "the replica to miss the library", listsLibrary(true))

	s.ctl(t, "restart", "-m", "fast")
	s.exec(t, "DROP DATABASE app")
	onPrimary.await(t, "the database to be forgotten", func(r DependencyReport) bool { return !listsLibrary(true)(r) })
}

func TestInspectorLeavesLockedDatabaseAlone(t *testing.T) {
	s := newServer(t, "autovacuum = off")
	s.ctl(t, "start")
	holder, err := s.local().Open(t.Context(), "postgres", nil)
	must.Succeed(t, err)
	defer func() { _ = holder.Close(t.Context()) }()
	must.Succeed(t, holder.PgConn().Exec(t.Context(), "BEGIN; ALTER DATABASE template1 RENAME TO locked").Close())
	waiting := func() (count int) {
		must.Succeed(t, holder.QueryRow(t.Context(), "SELECT count(*) FROM pg_locks WHERE NOT granted").Scan(&count))
		return count
	}
	i := newTestInspector(t, s)
	i.await(t, "a waiting login", func(DependencyReport) bool { return waiting() > 0 })
	before := waiting()
	locked := i.last.Databases[1]
	failures := locked.Findings[DependencyCheck].Failures
	i.await(t, "three more attempts", func(DependencyReport) bool { return locked.Findings[DependencyCheck].Failures >= failures+3 })
	if after := waiting(); after != before {
		t.Errorf("the waiting logins went from %d to %d", before, after)
	}
	must.Succeed(t, holder.PgConn().Exec(t.Context(), "ROLLBACK").Close())
	i.await(t, "a visit", func(DependencyReport) bool { return locked.Findings[DependencyCheck].Failures == 0 })
}
