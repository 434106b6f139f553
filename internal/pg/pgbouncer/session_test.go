//go:build integration || full

package pgbouncer

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
)

// reload applies b.conf, with extra lines for the [pgbouncer] section.
func (f *fixture) reload(t *testing.T, extra string) {
	t.Helper()
	text, err := Render(f.conf)
	must.Succeed(t, err)
	must.Succeed(t, os.WriteFile(filepath.Join(f.dir, "pgbouncer.ini"), append(text, extra...), 0o600))
	must.Succeed(t, f.console.Reload(t.Context()))
}

func (f *fixture) dialApp(t *testing.T) *pgx.Conn {
	t.Helper()
	c, err := f.dial(t, "app", "secret", "postgres")
	must.Succeed(t, err)
	return c
}

func TestSessionStateIsNotInherited(t *testing.T) {
	b := newFixture(t, Transaction)
	b.conf.PoolSize = 1
	b.reload(t, "server_idle_timeout = 0\n") // both clients must get the same session
	_, err := b.superuser(t).Exec(t.Context(), "CREATE ROLE other ROLE app; CREATE SEQUENCE s; GRANT ALL ON s TO app")
	must.Succeed(t, err)
	first, second := b.dialApp(t), b.dialApp(t)
	pid := backendPID(t, first)
	const temporary = "FROM pg_class WHERE relpersistence = 't'"
	for _, c := range []struct{ leave, find string }{
		{"SET synchronous_commit = off", "WHERE current_setting('synchronous_commit') = 'off'"},
		{"SELECT set_config('search_path', '', false)", "WHERE current_schema IS NULL"},
		{"SET app.tenant = 7", "WHERE current_setting('app.tenant', true) = '7'"},
		{"SET ROLE other", "WHERE current_user <> 'app'"},
		{"SELECT pg_advisory_lock(1)", "FROM pg_locks WHERE locktype = 'advisory'"},
		{"DECLARE held CURSOR WITH HOLD FOR SELECT 1", "FROM pg_cursors WHERE is_holdable"},
		{"PREPARE mine AS SELECT 1", "FROM pg_prepared_statements WHERE from_sql"},
		{"CREATE TEMP TABLE mine (); SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE", temporary},
	} {
		// PgBouncer restores some of this state for the client that set it, so each row has its own client.
		_, err := b.dialApp(t).Exec(t.Context(), c.leave)
		must.Succeed(t, err)
		var found bool
		must.Succeed(t, second.QueryRow(t.Context(), "SELECT EXISTS (SELECT "+c.find+")").Scan(&found))
		if found {
			t.Errorf("the next client inherits %s", c.leave)
		}
	}
	_, err = first.Exec(t.Context(), "SELECT nextval('public.s')")
	must.Succeed(t, err)
	_, err = second.Exec(t.Context(), "SELECT lastval()")
	checkErrorContains(t, err, "not yet defined")
	if backendPID(t, second) != pid {
		t.Error("the session was replaced, not reset")
	}
	_, err = first.Exec(t.Context(), "LISTEN news")
	must.Succeed(t, err)
	if backendPID(t, second) == pid {
		t.Error("a session that listened was reused")
	}
}

func TestDumpIsReported(t *testing.T) {
	b := newFixture(t, Transaction)
	c, err := b.dial(t, "app", "secret", "postgres", "application_name=pg_dump")
	must.Succeed(t, err)
	_, err = c.Exec(t.Context(), "BEGIN")
	must.Succeed(t, err)
	checkErrorContains(t, b.console.CheckTools(t.Context()), "direct port")
	_, err = c.Exec(t.Context(), "COMMIT")
	must.Succeed(t, err)
	b.await(t, "the report to end", b.console.CheckTools)
}

// TestUnusedConnectionsClose checks the precondition of DROP DATABASE.
func TestUnusedConnectionsClose(t *testing.T) {
	b := newFixture(t, Transaction)
	backendPID(t, b.dialApp(t))
	admin := b.superuser(t)
	b.await(t, "PgBouncer to disconnect", func(ctx context.Context) error {
		return admin.QueryRow(ctx, "SELECT WHERE NOT EXISTS (SELECT FROM pg_stat_activity WHERE client_addr IS NOT NULL)").Scan()
	})
}

// TestRelayedCancel cancels a statement with a relayed key. With peering, the key comes from a request over TLS to another peer.
func TestRelayedCancel(t *testing.T) {
	b := newFixture(t, Transaction)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	version, err := b.console.Version(ctx)
	must.Succeed(t, err)
	if HasPeering(version) {
		b.conf.Peers, b.conf.RelayDir = []string{"n1", "n2"}, b.dir
		b.reload(t, "")
	}
	c, admin := b.dialApp(t), b.superuser(t)
	key := CancelKey(append(binary.BigEndian.AppendUint32(nil, c.PgConn().PID()), c.PgConn().SecretKey()...))
	if HasPeering(version) {
		key = b.cancelAtPeer(ctx, t, c)
		if !key.MayBelongTo(PeerID("n1")) || key.MayBelongTo(PeerID("n2")) {
			t.Errorf("key %x does not identify n1", key)
		}
	}
	result := c.PgConn().Exec(ctx, "SELECT pg_sleep(600)")
	b.await(t, "the statement to run", func(ctx context.Context) error {
		return admin.QueryRow(ctx, "SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'").Scan()
	})
	must.Succeed(t, SendCancel(ctx, fmt.Sprintf("127.0.0.2:%d", testPort), key))
	checkErrorContains(t, result.Close(), "57014")
}

// cancelAtPeer sends a client's cancel request while PgBouncer is configured as n2, and returns the key that reaches the relay.
func (f *fixture) cancelAtPeer(ctx context.Context, t *testing.T, c *pgx.Conn) (key CancelKey) {
	t.Helper()
	path := filepath.Join(f.dir, fmt.Sprintf(".s.PGSQL.%d", testPort))
	l, err := net.Listen("unix", path)
	must.Succeed(t, err)
	defer l.Close()
	must.Succeed(t, os.Chown(path, unprivilegedID, unprivilegedID))
	keys := make(chan CancelKey, 1)
	go ServeCancels(l, func(key CancelKey) { keys <- key })
	f.reload(t, fmt.Sprintf("peer_id = %d\n", PeerID("n2")))
	must.Succeed(t, c.PgConn().CancelRequest(ctx))
	select {
	case key = <-keys:
	case <-ctx.Done():
		t.Fatal("the request did not reach the relay")
	}
	f.reload(t, "")
	return key
}

func TestStopIncompleteDump(t *testing.T) {
	b := newFixture(t, Transaction)
	admin := b.superuser(t)
	_, err := admin.Exec(t.Context(), `CREATE TABLE "Hidden" (id int); CREATE TABLE indexed (id int PRIMARY KEY); CREATE TABLE own (id int);
		ALTER TABLE "Hidden" ENABLE ROW LEVEL SECURITY; ALTER TABLE indexed ENABLE ROW LEVEL SECURITY;
		ALTER TABLE own OWNER TO app, ENABLE ROW LEVEL SECURITY; GRANT SELECT ON "Hidden", indexed TO app`)
	must.Succeed(t, err)
	for _, tc := range []struct{ copied, stoppedAt string }{
		{"", ""}, {"public.own", ""}, {`public."Hidden"`, `public."Hidden"`}, {"public.indexed public.own", "public.indexed"},
	} {
		c, err := b.dial(t, "app", "secret", "postgres", "application_name=pg_dump")
		must.Succeed(t, err)
		_, err = c.Exec(t.Context(), `BEGIN; LOCK "Hidden", indexed, own IN ACCESS SHARE MODE; SELECT pg_get_indexdef('indexed_pkey'::regclass)`)
		must.Succeed(t, err)
		for table := range strings.FieldsSeq(tc.copied) {
			_, err = c.PgConn().CopyTo(t.Context(), io.Discard, "COPY "+table+" (id) TO stdout;")
			must.Succeed(t, err)
		}
		session := ToolSession{Tool: "pg_dump", Database: "postgres"}
		must.Succeed(t, admin.QueryRow(t.Context(), "SELECT pid FROM pg_locks WHERE relation = 'own'::regclass").Scan(&session.PID))
		if dumps := b.console.Dumps(t.Context()); !slices.Contains(dumps, session) {
			t.Errorf("the dumps are %+v, want %+v", dumps, session)
		}
		got, err := StopIncompleteDump(t.Context(), admin, session)
		if want := (DumpVerdict{IsAtRisk: true, StoppedAt: tc.stoppedAt}); err != nil || got != want {
			t.Errorf("after reading %q: got %+v and %v, want %+v", tc.copied, got, err, want)
		}
		b.await(t, "the end of the transaction", func(ctx context.Context) error {
			if _, err := c.Exec(ctx, "COMMIT"); err != nil && tc.stoppedAt == "" {
				t.Errorf("after reading %q: %v", tc.copied, err)
			}
			return admin.QueryRow(ctx, "SELECT WHERE NOT EXISTS (SELECT FROM pg_locks WHERE relation = 'own'::regclass)").Scan()
		})
	}
}
