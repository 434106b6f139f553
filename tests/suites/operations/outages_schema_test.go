//go:build full

package operations

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestSchemaOutages(t *testing.T) {
	r := sharedRig(t)
	primary := r.AwaitHealthy(t).Leader
	r.Query(t, primary, "CREATE SCHEMA shop AUTHORIZATION app")
	writer, builder := r.Session(t, primary, 5432), r.Session(t, primary, 5432)
	expectSQLState(t, writer, "", `CREATE TABLE shop.people (mail text); INSERT INTO shop.people VALUES ('a');
		CREATE TABLE shop.spent (id serial PRIMARY KEY); CREATE INDEX twice ON shop.spent (id);
		CREATE TABLE shop.orders (id bigserial PRIMARY KEY); CREATE TABLE shop."order's items" (o int REFERENCES shop.orders);
		SELECT setval('shop.spent_id_seq', 2147483647), setval('shop.orders_id_seq', 1700000000)`)
	expectSQLState(t, writer, "2200H", "INSERT INTO shop.spent DEFAULT VALUES")

	expectSQLState(t, writer, "", "BEGIN; INSERT INTO shop.people VALUES ('b')") // keeps the build from finishing
	build := builder.PgConn().Exec(timeoutCtx(t, 3*waitTimeout), "CREATE UNIQUE INDEX CONCURRENTLY mail ON shop.people (mail)")
	for _, plan := range [][]string{{"switchover", "--dry-run"}, {"restart", "--rolling", "--dry-run"}} {
		wait.Until(t, "the build in the plan of "+plan[0], func() bool {
			out := r.MustRun(t, clustertest.OtherDataNode(primary), plan...)
			return strings.Contains(out, "the index build of app in database app on "+primary) && !strings.Contains(out, "Warning:")
		})
	}
	r.MustRun(t, primary, "switchover")
	if build.Close() == nil {
		t.Fatal("the build survived the switchover")
	}
	primary = clustertest.OtherDataNode(primary)

	for _, remedy := range []string{
		r.awaitSchemaRemedy(t, api.CodeInvalidIndex, "shop.mail of table shop.people in database app"),
		r.awaitSchemaRemedy(t, api.CodeSequenceExhausted, "shop.spent.id, so inserts fail"),
		r.awaitSchemaRemedy(t, api.CodeSequenceExhausted, `79% of the range of column shop."order's items".o`),
		r.AwaitFinding(t, "witness", "duplicate-indexes", doctor.Note, "shop.twice duplicates shop.spent_pkey").Command,
	} {
		shell := r.Host(primary).Command(timeoutCtx(t, waitTimeout), "sh", "-c", bin+strings.TrimPrefix(remedy, "pgha"))
		if out, err := shell.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", remedy, err, out)
		}
	}
	r.AwaitHealthy(t)
	app := r.Session(t, primary, 5432)
	expectSQLState(t, app, "23505", "INSERT INTO shop.people VALUES ('a')")
	expectSQLState(t, app, "", `INSERT INTO shop.spent DEFAULT VALUES;
		INSERT INTO shop.orders VALUES (3e9); INSERT INTO shop."order's items" VALUES (3e9); DROP SCHEMA shop CASCADE`)
}

// expectSQLState runs statements that must fail with the state, or succeed if it is "".
func expectSQLState(t *testing.T, conn *pgx.Conn, state, sql string) {
	t.Helper()
	_, err := conn.Exec(timeoutCtx(t, waitTimeout), sql)
	if (err == nil) != (state == "") || !strings.Contains(fmt.Sprint(err), state) {
		t.Fatalf("%s: %v, want SQLSTATE %q", sql, err, state)
	}
}

func (r *testRig) awaitSchemaRemedy(t *testing.T, code api.Code, text string) string {
	t.Helper()
	matches := func(c api.Condition) bool { return c.Code == code && strings.Contains(c.Message, text) }
	s := r.AwaitStatus(t, "witness", text, func(s api.Status) bool {
		return s.Health == api.Degraded && slices.ContainsFunc(s.Conditions, matches)
	})
	return s.Conditions[slices.IndexFunc(s.Conditions, matches)].Remedy
}

func TestRejoinWithFullSlots(t *testing.T) {
	r := sharedRig(t)
	old := r.AwaitHealthy(t).Leader
	primary := clustertest.OtherDataNode(old)
	config := r.Session(t, primary, 5432).Config()
	const createdSQL = "SELECT (pg_stat_file(pg_relation_filepath('information_schema.sql_parts'))).modification"
	r.Query(t, old, "CHECKPOINT")
	created := r.Query(t, old, createdSQL)
	must.Succeed(t, r.PowerOff(old))
	r.AwaitStatus(t, primary, "the failover", func(s api.Status) bool { return s.Leader == primary })

	full, release := fillConnectionSlots(t, config)
	defer release()
	wait.Until(t, "clients to hold all slots", full)
	must.Succeed(t, r.PowerOn(timeoutCtx(t, waitTimeout), old))
	r.AwaitStatus(t, primary, "the former primary to be in sync", func(s api.Status) bool {
		return s.Conditions.Has(api.CodeConnectionsExhausted) && !s.Promise.AtRisk &&
			r.Query(t, primary, "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == "1"
	})
	if now := r.Query(t, old, createdSQL, "--node", old); now != created {
		t.Errorf("%s was copied instead of rewound: an unchanged table's file dates from %s, not %s", old, now, created)
	}
	release()
	r.AwaitHealthy(t)
	r.RequireNoLostCommits(t)
}

// fillConnectionSlots acts as a pool that takes each slot that becomes free, until release.
func fillConnectionSlots(t *testing.T, config *pgx.ConnConfig) (full func() bool, release func()) {
	const tooManyConnections = "53300"
	ctx, cancel := context.WithCancel(t.Context())
	var refused atomic.Bool
	var pool sync.WaitGroup
	pool.Go(func() {
		for ctx.Err() == nil {
			conn, err := pgx.ConnectConfig(ctx, config)
			if err != nil {
				refused.Store(strings.Contains(err.Error(), tooManyConnections))
				poll.Sleep(ctx, time.Second)
				continue
			}
			pool.Go(func() {
				<-ctx.Done()
				_ = conn.Close(context.Background())
			})
		}
	})
	return refused.Load, func() {
		cancel()
		pool.Wait()
	}
}
