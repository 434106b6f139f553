//go:build full && extended

package bootstrap

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// Paths and objects of the server that is adopted.
const (
	adoptedDir        = "/var/lib/pgha/old/my data"
	adoptedTablespace = "/var/lib/pgha/old/fast disk"
	oldUser           = `Old "App"`
	oldDatabase       = `Der "neue" Laden`
	oldPassword       = "it's old"
)

// TestAdoptAndInterruptedJoin adopts an existing server, without a dump, as the first member of a cluster. The server has
// settings that would lose commits, a tablespace, WAL on another disk, a preloaded library, an MD5 password and unusual names.
// Its tuning must be preserved, a failover must lose no acknowledged commit, and the old primary must rejoin. The second node's
// join is killed midway and repeated.
func TestAdoptAndInterruptedJoin(t *testing.T) {
	bed := newBed(t)
	ctx := timeoutCtx(t, 20*time.Minute)
	if err := bed.AddHosts(ctx, "n1", "n2", "witness"); err != nil {
		t.Fatal(err)
	}
	createStandaloneServer(t, bed, "n1")
	r, err := bed.Init(ctx, "n1", "--adopt", adoptedDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"fsync=off, full_page_writes=off",
		"synchronous_commit=off", "synchronous_standby_names=gone", adoptedTablespace} {
		if stderr := bed.Stderr("n1"); !strings.Contains(stderr, want) {
			t.Errorf("init does not name %s: %s", want, stderr)
		}
	}
	for query, want := range map[string]string{
		"SHOW deadlock_timeout": "7s", "SHOW max_connections": "123", "SHOW log_min_duration_statement": "9s",
		"SHOW maintenance_work_mem": "77MB", // otherwise auto-tuned by pgha
		"SHOW ssl":                  "on", "SHOW synchronous_commit": "on", "SHOW fsync": "on", "SHOW full_page_writes": "on",
		"SELECT count(*) > 0 FROM pg_stat_statements": "t",
	} {
		checkQueryResult(t, bed, "n1", query, want)
	}

	// Programs run by PostgreSQL must find the postgres user's home directory and this server.
	checkQueryResult(t, bed, "n1", "CREATE TEMP TABLE said (line text); COPY said FROM PROGRAM 'echo $HOME; psql -XAtc \"SHOW max_connections\" postgres'; SELECT string_agg(line, ' ') FROM said",
		"/var/lib/postgresql 123")

	createTablespaceDir(t, bed, "n2")
	interruptJoin(t, bed, "n2", r.Data.Token)
	if _, err := bed.Join(ctx, "n2", r.Data.Token); err != nil {
		t.Fatalf("the repeated join: %v", err)
	}
	if _, err := bed.Join(ctx, "witness", r.Witness.Token, "--witness"); err != nil {
		t.Fatal(err)
	}
	// The cluster is not healthy yet: n2 cannot take over the adopted slot until its consumer catches up.
	if _, err := bed.WaitStatus(ctx, "n1", "n2 to be in sync", func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == "n2" && m.Sync })
	}); err != nil {
		t.Fatal(err)
	}
	drainAdoptedSlot(t, bed, "n1", "n2")
	if _, err := bed.WaitStatus(ctx, "n1", "three nodes after an interrupted join, and nothing to do", func(s api.Status) bool {
		return s.Health == api.Healthy && len(s.Members) == 3 && len(s.ToDo) == 0
	}); err != nil {
		t.Fatal(err)
	}
	checkQueryResult(t, bed, "n1", "SELECT string_agg(rolname, ' ' ORDER BY rolname) FROM pg_roles WHERE rolname IN ('replicator', 'rewinder')", "replicator rewinder")

	failOverUnderLoad(t, bed, "n1", "n2")
	if got := queryAdoptedDB(t, bed, "n2", consumeSlotSQL); got != "10" {
		t.Errorf("the old slot has %s changes on the new primary, want 10", got)
	}
	// without a consumer, each new replica would lack WAL for it
	queryAdoptedDB(t, bed, "n2", "SELECT pg_drop_replication_slot('debezium')")
	if n := countAdoptedRows(t, bed, "n2", oldPassword); n != 1010 {
		safety.LostCommits.Errorf(t, "the old application finds %d rows, want 1010", n)
	}
	if err := bed.PowerOn(ctx, "n1"); err != nil {
		t.Fatal(err)
	}
	s, err := bed.WaitHealthy(ctx, "n2")
	if err != nil {
		t.Fatal(err)
	}
	if s.Leader != "n2" {
		t.Errorf("the primary is %s, want n2", s.Leader)
	}
	enableChecksums(t, bed, "n2", "n1")
	// Follow the advice of init: set a new password and disable MD5.
	out, err := bed.Pgha(ctx, "n2", "user", "passwd", "--json", oldUser)
	if err != nil {
		t.Fatal(err)
	}
	var user struct{ Password string }
	if err := json.Unmarshal([]byte(out), &user); err != nil {
		t.Fatal(err)
	}
	if _, err := bed.Pgha(ctx, "n2", "config", "set", "--yes", "md5=off"); err != nil {
		t.Fatal(err)
	}
	countAdoptedRows(t, bed, "n2", user.Password)
}

// enableChecksums follows docs/guides/checksums.md to enable data checksums while the primary stays online.
func enableChecksums(t *testing.T, bed *testbed.Bed, primary, replica string) {
	t.Helper()
	ctx := timeoutCtx(t, 5*time.Minute)
	queryNode := func(host, query string) string {
		out, err := bed.Pgha(ctx, host, "psql", "--node", host, "-XAtqc", query)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}
	checkQueryResult(t, bed, primary, "SHOW data_checksums", "off")
	dir := queryNode(replica, "SHOW data_directory")
	if err := bed.Signal(replica, syscall.SIGTERM); err != nil { // systemctl stop pgha
		t.Fatal(err)
	}
	enable := "$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)/pg_checksums --enable -D '" + dir + "'"
	if _, err := bed.Host(replica).RunAs(ctx, "postgres", "/bin/sh", "-c", enable); err != nil {
		t.Fatal(err)
	}
	if err := bed.Run(ctx, replica); err != nil {
		t.Fatal(err)
	}
	if _, err := bed.WaitHealthy(ctx, replica); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"switchover", replica}, {"reinit", primary, "--discard", "--yes"}} {
		if _, err := bed.Pgha(ctx, replica, args...); err != nil {
			t.Fatal(err)
		}
	}
	for _, host := range []string{primary, replica} {
		if _, err := bed.WaitHealthy(ctx, host); err != nil {
			t.Fatal(err)
		}
		if got := queryNode(host, "SHOW data_checksums"); got != "on" {
			t.Errorf("%s has checksums %q", host, got)
		}
	}
}

// failOverUnderLoad powers off the primary during writes and checks that no acknowledged commit is lost.
func failOverUnderLoad(t *testing.T, bed *testbed.Bed, primary, replica string) {
	t.Helper()
	ctx := timeoutCtx(t, 3*time.Minute)
	if err := bed.CreateApp(ctx, primary); err != nil {
		t.Fatal(err)
	}
	w, err := bed.StartWriter(ctx, 1, primary, replica)
	if err != nil {
		t.Fatal(err)
	}
	for range 50 {
		if err := bed.WaitCommit(ctx, w); err != nil {
			t.Fatal(err)
		}
	}
	if err := bed.PowerOff(primary); err != nil {
		t.Fatal(err)
	}
	if _, err := bed.WaitStatus(ctx, replica, replica+" to lead", func(s api.Status) bool { return s.Leader == replica }); err != nil {
		t.Fatal(err)
	}
	if err := bed.WaitCommit(ctx, w); err != nil {
		t.Fatal(err)
	}
	writes := w.Stop()
	lost, err := bed.LostCommits(ctx, replica, writes)
	if err != nil {
		t.Fatal(err)
	}
	if len(lost) > 0 {
		safety.LostCommits.Errorf(t, "%d of %d acknowledged commits are lost, the first is %d",
			len(lost), len(testbed.Acked(writes)), lost[0])
	}
}

func queryAdoptedDB(t *testing.T, bed *testbed.Bed, host, query string) string {
	t.Helper()
	out, err := bed.Pgha(timeoutCtx(t, time.Minute), host, "psql", "--node", host, "-d", oldDatabase, "-XAtqc", query)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

// consumeSlotSQL consumes and counts the pending inserts of the adopted logical slot.
const consumeSlotSQL = "SELECT count(*) FROM pg_logical_slot_get_changes('debezium', NULL, NULL) WHERE data LIKE '%INSERT%'"

// drainAdoptedSlot acts as a consumer that was offline during the adoption. It consumes changes until the replica's copy of the
// slot has caught up, then inserts ten rows and leaves them unread.
func drainAdoptedSlot(t *testing.T, bed *testbed.Bed, primary, replica string) {
	t.Helper()
	if got := queryAdoptedDB(t, bed, primary, consumeSlotSQL); got != "1000" {
		t.Errorf("the old slot has %s changes, want 1000", got)
	}
	caughtUpSQL := "SELECT restart_lsn >= '" + queryAdoptedDB(t, bed, primary, "SELECT pg_current_wal_lsn()") +
		"' FROM pg_replication_slots WHERE slot_name = 'debezium'"
	err := testbed.Until(timeoutCtx(t, 3*time.Minute), "the replica's copy of the slot", func() error {
		queryAdoptedDB(t, bed, primary, "CHECKPOINT")
		queryAdoptedDB(t, bed, primary, consumeSlotSQL)
		// This may fail, because the replica restarts to load its copy of the slot.
		out, err := bed.Pgha(t.Context(), replica, "psql", "--node", replica, "-XAtqc", caughtUpSQL)
		if err == nil && strings.TrimSpace(out) != "t" {
			err = fmt.Errorf("it is %q that it has come as far", out)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	queryAdoptedDB(t, bed, primary, `INSERT INTO "Mein Schema"."Alte Tabelle" SELECT generate_series(1, 10)`)
}

// countAdoptedRows logs in as the adopted application's user and counts the rows of its table.
func countAdoptedRows(t *testing.T, bed *testbed.Bed, host, password string) (n int) {
	t.Helper()
	ctx := timeoutCtx(t, time.Minute)
	pool, err := bed.CA(host)
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := testbed.AppConfig(bed.Lab, pool, bed.Addr(host), 5432)
	if err != nil {
		t.Fatal(err)
	}
	cfg.User, cfg.Database, cfg.Password = oldUser, oldDatabase, password
	conn, err := pgx.ConnectConfig(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	// The role's search_path resolves the unqualified name.
	if err := conn.QueryRow(ctx, `SELECT count(*) FROM "Alte Tabelle"`).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

func createTablespaceDir(t *testing.T, bed *testbed.Bed, host string) {
	t.Helper()
	if _, err := bed.Host(host).Run(timeoutCtx(t, time.Minute), "install", "-d", "-o", "postgres",
		"-m", "0700", "/var/lib/pgha/old", adoptedTablespace); err != nil {
		t.Fatal(err)
	}
}

// createStandaloneServer creates and populates the server to adopt, and shuts it down cleanly.
func createStandaloneServer(t *testing.T, bed *testbed.Bed, host string) {
	t.Helper()
	createTablespaceDir(t, bed, host)
	script := `set -e
PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):$PATH
cd /var/lib/pgha/old
initdb -D "$DIR" -X /var/lib/pgha/old/wal --no-sync >/dev/null
cat >>"$DIR/postgresql.conf" <<'END'
include 'tuned.conf'
shared_preload_libraries = 'pg_stat_statements'
wal_level = logical
synchronous_commit = off
fsync = off
full_page_writes = off   # faster
END
printf 'deadlock_timeout = 7s\r\nMaintenance_Work_Mem = 77MB  # chosen\r\nmax_connections = 123\r\n' >"$DIR/tuned.conf"
pg_ctl -D "$DIR" -w -s -l log -o "-c listen_addresses= -k /var/lib/pgha/old" start
psql -h /var/lib/pgha/old -X -q -v ON_ERROR_STOP=1 -v user="$OLD_USER" -v db="$OLD_DB" -v password="$OLD_PASSWORD" -v space="$SPACE" <<'END'
CREATE EXTENSION pg_stat_statements;
SELECT pg_create_physical_replication_slot('old_standby', true) \g /dev/null
CREATE TABLESPACE "Fast Disk" LOCATION :'space';
SET password_encryption = md5;
CREATE ROLE :"user" LOGIN PASSWORD :'password';
ALTER ROLE :"user" SET search_path = "Mein Schema";
CREATE DATABASE :"db" OWNER :"user" TABLESPACE "Fast Disk";
ALTER SYSTEM SET log_min_duration_statement = '9s';
\c :"db"
CREATE SCHEMA "Mein Schema" AUTHORIZATION :"user";
SET ROLE :"user";
CREATE TABLE "Mein Schema"."Alte Tabelle" (n int);
RESET ROLE;
SELECT pg_create_logical_replication_slot('debezium', 'test_decoding') \g /dev/null
INSERT INTO "Mein Schema"."Alte Tabelle" SELECT generate_series(1, 1000);
END
pg_ctl -D "$DIR" -w -s -m fast stop
echo "synchronous_standby_names = 'gone'" >>"$DIR/postgresql.auto.conf"`
	if _, err := bed.Host(host).RunAs(timeoutCtx(t, 2*time.Minute), "postgres", "env", "DIR="+adoptedDir, "SPACE="+adoptedTablespace,
		"OLD_USER="+oldUser, "OLD_DB="+oldDatabase, "OLD_PASSWORD="+oldPassword, "/bin/sh", "-c", script); err != nil {
		t.Fatal(err)
	}
}

// interruptJoin kills a join as soon as it has written the keys that identify the node to the cluster.
func interruptJoin(t *testing.T, bed *testbed.Bed, host, token string) {
	t.Helper()
	ctx := timeoutCtx(t, 2*time.Minute)
	if err := bed.Start(ctx, host, "join", "--no-service", "--yes", "--json", "--memory", testbed.Memory,
		"--name", host, "--address", bed.Addr(host), token); err != nil {
		t.Fatal(err)
	}
	// The temporary key exists for only about 100 ms, so also accept the certificate that follows it. The join is still running
	// at that point.
	statKeys := func() (err error) {
		for _, name := range []string{"joining-node.key", "node.pem"} {
			if _, err = os.Stat(bed.Host(host).Path("/var/lib/pgha/pki/" + name)); err == nil {
				return nil
			}
		}
		return err
	}
	ticker := time.NewTicker(time.Millisecond)
	defer ticker.Stop()
	for err := statKeys(); err != nil; err = statKeys() {
		select {
		case <-ctx.Done():
			t.Fatalf("the join's keys were not seen: %v", err)
		case <-ticker.C:
		}
	}
	if err := bed.Kill(host); err != nil {
		t.Fatal(err)
	}
}

func checkQueryResult(t *testing.T, bed *testbed.Bed, host, query, want string) {
	t.Helper()
	out, err := bed.Pgha(timeoutCtx(t, time.Minute), host, "psql", "-XAtqc", query)
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.TrimSpace(out); got != want {
		t.Errorf("%s gave %q, want %q", query, got, want)
	}
}
