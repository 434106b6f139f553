//go:build full

package workload

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestRemediesSpareSessions(t *testing.T) {
	s := startServer(t, "wal_level=logical", "max_prepared_transactions=1")
	t.Run("consumer", s.checkConsumerIsSpared)
	t.Run("idle", s.checkIdleSessionsAreSpared)
	for i, c := range []struct{ sql, want string }{
		{"SELECT 1", "--terminate"},
		{"SET application_name = pg_dump", "aborts a dump"},
		{"SELECT pg_advisory_lock(3)", "releases an advisory lock"},
	} {
		t.Run(c.want, func(t *testing.T) {
			table := fmt.Sprint("public.t", i)
			s.SQL(t, "postgres", "CREATE TABLE "+table+" ()")
			blocker := s.session(t, c.sql+"; BEGIN; TABLE "+table)
			s.block(t, "DROP TABLE "+table)
			queue := requireLasting(t, (&sessionCheck{server: s.server}).find, table)[0]
			held := s.holderRemedy(t.Context(), holder{Kind: kindSession, PID: int(blocker.PgConn().PID())})
			for _, remedy := range []string{queue.Remedy, held} {
				if !strings.Contains(remedy, c.want) || i > 0 && strings.Contains(remedy, "--terminate") {
					t.Errorf("got the remedy %q", remedy)
				}
			}
			must.Succeed(t, blocker.PgConn().Exec(t.Context(), "COMMIT").Close())
		})
	}
}

func (s testServer) checkIdleSessionsAreSpared(t *testing.T) {
	s.SQL(t, "postgres", "BEGIN; SELECT pg_advisory_xact_lock(1); PREPARE TRANSACTION 'a lock without a PID'")
	plain := s.session(t, "")
	spared := map[string]*pgx.Conn{}
	for _, sql := range []string{"SELECT pg_advisory_lock(2)", "LISTEN jobs", "SET application_name = pg_restore"} {
		spared[sql] = s.session(t, sql)
	}
	high, err := s.describeConnections(t.Context(), 90, 100)
	must.Succeed(t, err)
	must.Succeed(t, s.queryRow(t.Context(), "SELECT pg_try_advisory_lock(4)", new(bool))) // the check's own session has the same user
	s.runRemedy(t, high)
	wait.Until(t, "the end of the plain session", func() bool { return plain.Ping(t.Context()) != nil })
	for sql, conn := range spared {
		if err := conn.Ping(t.Context()); err != nil {
			t.Errorf("the session with %s: %v", sql, err)
		}
	}
}

func (s testServer) checkConsumerIsSpared(t *testing.T) {
	s.SQL(t, "postgres", "SELECT pg_create_logical_replication_slot('cdc', 'test_decoding')")
	consumer := s.Command(t.Context(), s.BinDir+"/pg_recvlogical", "-d", "postgres", "-S", "cdc", "--start", "-f", "-")
	must.Succeed(t, consumer.Start())
	t.Cleanup(func() { _ = consumer.Wait() })
	wait.Until(t, "the consumer", func() bool { return s.SQL(t, "postgres", "SELECT active FROM pg_replication_slots") == "t" })
	holders, err := s.holders(t.Context())
	if err != nil || len(holders) == 0 {
		t.Fatalf("got %v, %v", holders, err)
	}
	for _, h := range holders {
		if remedy := s.holderRemedy(t.Context(), h); strings.Contains(remedy, "pgha psql") {
			t.Errorf("got the remedy %q", remedy)
		}
	}
}
