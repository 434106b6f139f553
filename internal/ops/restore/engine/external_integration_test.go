//go:build integration || full

package engine

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/fsx"
	"pgha/internal/ops/restore/external"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/safety"
)

// asideServer is a server on data that a restore has moved aside.
type asideServer struct {
	*Server
	fixture *restoretest.Fixture
}

func newAsideServer(t *testing.T) asideServer {
	t.Helper()
	f := restoretest.Start(t)
	s := asideServer{&Server{Workspace: workspaceOf(f)}, f}
	s.RunDir, s.ExistingData = f.Mkdir(t, "aside-run"), f.Mkdir(t, "data.aside-1")
	f.Mkdir(t, "aside-run/socket")
	f.Run(t, "initdb", "-D", s.DataDir(), "--no-sync", "-U", "postgres", "-A", "trust")
	s.startServer(t)
	t.Cleanup(func() { _, _ = s.RunTool(context.Background(), "pg_ctl", "stop", "-D", s.DataDir(), "-m", "immediate") })
	return s
}

func (s asideServer) startServer(t *testing.T) {
	t.Helper()
	s.fixture.Run(t, "pg_ctl", "start", "-D", s.DataDir(), "-w", "-t", "120", "-l", s.logPath(), "-o", "-F -h '' -k "+s.SocketDir()+
		" -c wal_level=logical -c max_logical_replication_workers=0 -c hot_standby=off -c restore_command=false")
	must.Succeed(t, s.WaitReady(t.Context(), nil))
}

// recoverAfter stops the server and takes it through the recovery of an undo.
func (s asideServer) recoverAfter(t *testing.T, shutdownMode string) {
	t.Helper()
	s.fixture.Run(t, "pg_ctl", "stop", "-D", s.DataDir(), "-m", shutdownMode)
	must.Succeed(t, s.holdUnlogged())
	s.write(t, "recovery.signal", "")
	s.startServer(t)
}

func (s asideServer) write(t *testing.T, name, text string) {
	t.Helper()
	must.Succeed(t, fsx.WriteFile(filepath.Join(s.DataDir(), name), []byte(text), 0o600, s.UID, s.GID))
}

func (s asideServer) psql(t *testing.T, database, script string) string {
	t.Helper()
	cmd := s.Command(t.Context(), filepath.Join(s.BinDir, "psql"), "-XAtq", "-v", "ON_ERROR_STOP=1", "-h", s.SocketDir(), "-d", database)
	cmd.Stdin = strings.NewReader("SET client_min_messages = error;\n" + script)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("psql: %v: %s", err, out)
	}
	return strings.TrimSpace(string(out))
}

func (s asideServer) expect(t *testing.T, database, query, want string) {
	t.Helper()
	if got := s.psql(t, database, query); got != want {
		safety.WrongRestoredData.Errorf(t, "%s: got %q, want %q", query, got, want)
	}
}

func (s asideServer) reconcile(t *testing.T, state external.State, wantInNotes ...string) {
	t.Helper()
	s.External = state
	notes, err := s.reconcileExternal(t.Context())
	must.Succeed(t, err)
	if len(notes) != len(wantInNotes) {
		t.Fatalf("got the notes %q, want %q", notes, wantInNotes)
	}
	for i, want := range wantInNotes {
		if !strings.Contains(notes[i], want) {
			t.Errorf("%q lacks %q", notes[i], want)
		}
	}
}

const enabledSubscriptionSQL = `CREATE SUBSCRIPTION "it's" CONNECTION 'host=/publisher' PUBLICATION p
WITH (connect = false, slot_name = s);
ALTER SUBSCRIPTION "it's" ENABLE;`

func TestReplicationGaps(t *testing.T) {
	s := newAsideServer(t)
	s.psql(t, "template1", enabledSubscriptionSQL+`CREATE UNLOGGED TABLE carts ();
CREATE SUBSCRIPTION unused CONNECTION 'host=/publisher' PUBLICATION p WITH (connect = false);
SELECT pg_create_physical_replication_slot('n2');
SELECT pg_create_logical_replication_slot(name, 'pgoutput') FROM unnest('{kept,reused}'::name[]) name;`)
	if got := strings.Join(external.SlotsOnDisk(s.DataDir()), ", "); got != "kept, reused" {
		t.Errorf("logical slots on disk: %s", got)
	}
	inventory := external.ReadInventory(t.Context(), s.Connect)
	if got := fmt.Sprint(inventory); got != `{[template1.public.carts] [kept reused] [template1."it's"] [n2] true}` {
		t.Errorf("inventory: %s", got)
	}
	const enabled = "SELECT count(*) FROM pg_subscription WHERE subenabled"
	s.reconcile(t, external.State{})
	s.reconcile(t, external.State{Slots: []string{"gone", "gone", "reused"}}, "(gone, reused)")
	s.expect(t, "postgres", enabled, "1")
	s.expect(t, "postgres", "SELECT slot_name FROM pg_replication_slots ORDER BY 1", "kept\nn2")
	s.psql(t, "postgres", "DELETE FROM pgha.lost_slots")
	for range 2 {
		s.reconcile(t, external.State{Rewound: true}, `(template1."it's")`)
	}
	s.expect(t, "postgres", enabled, "0")
	s.psql(t, "template1", `ALTER SUBSCRIPTION "it's" ENABLE`)
	s.reconcile(t, external.State{}, "must be copied again")
	s.psql(t, "template1", `ALTER SUBSCRIPTION "it's" DISABLE; ALTER SUBSCRIPTION "it's" SET (slot_name = NONE);
DROP SUBSCRIPTION "it's";`+enabledSubscriptionSQL)
	s.reconcile(t, external.State{})
}

func TestUndoSavesUnloggedRows(t *testing.T) {
	s := newAsideServer(t)
	const (
		database = "../it's"
		table    = `"a ""cart\"`
		rows     = "SELECT count(*), md5(string_agg(c::text, '' ORDER BY id)) FROM " + table + " c; TABLE lines"
	)
	s.psql(t,
		"postgres", "CREATE DATABASE "+pgx.Identifier{database}.Sanitize()+"; CREATE TABLESPACE t LOCATION '"+s.fixture.Mkdir(t, "t")+"'")
	s.psql(t, database, "CREATE UNLOGGED TABLE "+table+` (id serial PRIMARY KEY, body text, twice int GENERATED ALWAYS AS (2 * id) STORED);
INSERT INTO `+table+` (body) SELECT string_agg(md5(i::text), '') FROM generate_series(1, 5000) i GROUP BY i % 5;
CREATE UNLOGGED TABLE lines TABLESPACE t AS VALUES ('\.'), (E'a\nb')`)
	want := s.psql(t, database, rows)

	// Neither a failed export nor a crash loses the rows.
	exports := UnloggedExportDir(s.DataDir())
	must.Succeed(t, os.WriteFile(exports, nil, 0o600))
	s.recoverAfter(t, "fast")
	if _, err := s.reconcileExternal(t.Context()); err == nil {
		t.Fatal("the export succeeded without a directory")
	}
	must.Succeed(t, os.Remove(exports))
	for _, mode := range []string{"immediate", "immediate", "fast"} {
		s.recoverAfter(t, mode)
		s.reconcile(t, external.State{}, exports)
	}
	script, err := os.ReadFile(filepath.Join(exports, "..%2Fit%27s.sql"))
	must.Succeed(t, err)
	s.psql(t, database, string(script))
	s.expect(t, database, rows, want)
	s.expect(t, database, "INSERT INTO "+table+" DEFAULT VALUES RETURNING id > 5", "t")

	// The files of a crashed server are not trusted.
	must.Succeed(t, os.RemoveAll(exports))
	s.recoverAfter(t, "immediate")
	s.reconcile(t, external.State{})
	s.expect(t, database, "TABLE lines", "")
}

func TestStagingIsolation(t *testing.T) {
	s := newAsideServer(t)
	s.psql(t, "postgres", "CREATE DATABASE closed ALLOW_CONNECTIONS false")
	s.psql(t, "template1", enabledSubscriptionSQL+`CREATE EXTENSION postgres_fdw; CREATE EXTENSION dblink;
CREATE SERVER books FOREIGN DATA WRAPPER postgres_fdw OPTIONS (hostaddr '127.0.0.1', dbname 'books');
CREATE SERVER link FOREIGN DATA WRAPPER dblink_fdw;
CREATE USER MAPPING FOR PUBLIC SERVER books OPTIONS (password 'secret');
CREATE FOREIGN DATA WRAPPER other; CREATE SERVER erp FOREIGN DATA WRAPPER other OPTIONS (dsn 'erp')`)
	for range 2 {
		s.reconcile(t, external.State{Staging: true}, "template1.books, template1.link", "template1.erp", "dblink in template1", "closed")
	}
	s.expect(t, "template1", "SELECT srvoptions FROM pg_foreign_server ORDER BY srvname",
		"{host=/nonexistent,dbname=books}\n{dsn=erp}\n{host=/nonexistent}")
	s.expect(t, "template1", "SELECT count(umoptions) FROM pg_user_mapping", "0")
	s.expect(t, "template1", "SELECT subenabled, subslotname, subconninfo FROM pg_subscription", "f||host=/nonexistent")

	s.write(t, "jobs.conf", "Shared_Preload_Libraries '/opt/pg_cron.so, it''s'")
	s.write(t, "postgresql.base.conf", "include 'jobs.conf'")
	s.write(t, "postgresql.conf", "include 'postgresql.base.conf'\nshared_preload_libraries = 'pg_net'")
	s.write(t, patroni.AutoConf, `shared_preload_libraries = '"$libdir/pg_cron", auto_explain'`)
	must.Succeed(t, s.disableStagingJobs(t.Context()))
	preloads := func(want string) {
		t.Helper()
		if got, err := s.RunTool(t.Context(), "postgres", "-C", "shared_preload_libraries", "-D", s.DataDir()); err != nil ||
			got != want+"\n" {
			t.Errorf("the copy preloads %q (%v), want %q", got, err, want)
		}
	}
	preloads("auto_explain")
	s.write(t, patroni.AutoConf, "")
	preloads("")
	s.write(t, "postgresql.conf", "include 'postgresql.base.conf'")
	preloads("it's")
}
