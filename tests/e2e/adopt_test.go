//go:build full

package e2e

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
	"pgha/internal/lab/testbed"
	"pgha/tests/safety"
)

// The places of the old server, and what is in it.
const (
	adoptedDir   = "/var/lib/pgha/old/my data"
	adoptedSpace = "/var/lib/pgha/old/fast disk"
	oldUser      = `Old "App"`
	oldDatabase  = `Der "neue" Laden`
	oldPassword  = "it's old"
)

// A database that has lived becomes a cluster's first member without a dump: with
// settings that would lose commits, a table space, WAL on another disk, a preloaded
// library, an old password and odd names. What was chosen stays, no acknowledged
// commit is lost with the primary, and the old primary comes back. The second node's
// join is killed on the way and repeated.
func TestAdoptAndInterruptedJoin(t *testing.T) {
	bed := newBed(t)
	ctx := within(t, 20*time.Minute)
	if err := bed.AddHosts(ctx, "n1", "n2", "witness"); err != nil {
		t.Fatal(err)
	}
	makeOldDatabase(t, bed, "n1")
	r, err := bed.Init(ctx, "n1", "--adopt", adoptedDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"fsync=off, full_page_writes=off", "synchronous_commit=off", "synchronous_standby_names=gone", adoptedSpace} {
		if said := bed.Stderr("n1"); !strings.Contains(said, want) {
			t.Errorf("init does not name %s: %s", want, said)
		}
	}
	for query, want := range map[string]string{
		"SHOW deadlock_timeout": "7s", "SHOW max_connections": "123", "SHOW log_min_duration_statement": "9s",
		"SHOW maintenance_work_mem": "77MB", // which pgha would size
		"SHOW ssl":                  "on", "SHOW synchronous_commit": "on", "SHOW fsync": "on", "SHOW full_page_writes": "on",
		"SELECT count(*) > 0 FROM pg_stat_statements": "t",
	} {
		wantSQL(t, bed, "n1", query, want)
	}

	// Scripts and libraries in PostgreSQL find its user's files, and this server.
	wantSQL(t, bed, "n1", "CREATE TEMP TABLE said (line text); COPY said FROM PROGRAM 'echo $HOME; psql -XAtc \"SHOW max_connections\" postgres'; SELECT string_agg(line, ' ') FROM said",
		"/var/lib/postgresql 123")

	makeSpace(t, bed, "n2")
	interruptJoin(t, bed, "n2", r.Data.Token)
	if _, err := bed.Join(ctx, "n2", r.Data.Token); err != nil {
		t.Fatalf("the repeated join: %v", err)
	}
	if _, err := bed.Join(ctx, "witness", r.Witness.Token, "--witness"); err != nil {
		t.Fatal(err)
	}
	// Until who reads from the old slot has caught up, n2 could not go on with it, and
	// the cluster is not healthy.
	if _, err := bed.WaitStatus(ctx, "n1", "n2 to be in sync", func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == "n2" && m.Sync })
	}); err != nil {
		t.Fatal(err)
	}
	readChanges(t, bed, "n1", "n2")
	if _, err := bed.WaitStatus(ctx, "n1", "three nodes after an interrupted join, and nothing to do", func(s api.Status) bool {
		return s.Health == api.Healthy && len(s.Members) == 3 && len(s.ToDo) == 0
	}); err != nil {
		t.Fatal(err)
	}
	wantSQL(t, bed, "n1", "SELECT string_agg(rolname, ' ' ORDER BY rolname) FROM pg_roles WHERE rolname IN ('replicator', 'rewinder')", "replicator rewinder")

	losePrimary(t, bed, "n1", "n2")
	if got := askOld(t, bed, "n2", oldChanges); got != "10" {
		t.Errorf("the old slot has %s changes on the new primary, want 10", got)
	}
	askOld(t, bed, "n2", "SELECT pg_drop_replication_slot('debezium')") // nobody reads on, and each new copy of the data would lack WAL for it
	if n := oldRows(t, bed, "n2", oldPassword); n != 1010 {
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
	switchChecksumsOn(t, bed, "n2", "n1")
	// What init has advised: a new password, and no more MD5.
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
	oldRows(t, bed, "n2", user.Password)
}

// switchChecksumsOn does what docs/runbooks/reinit.md says, while the primary
// serves.
func switchChecksumsOn(t *testing.T, bed *testbed.Bed, primary, replica string) {
	t.Helper()
	ctx := within(t, 5*time.Minute)
	on := func(host, query string) string {
		out, err := bed.Pgha(ctx, host, "psql", "--node", host, "-XAtqc", query)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}
	wantSQL(t, bed, primary, "SHOW data_checksums", "off")
	dir := on(replica, "SHOW data_directory")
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
		if got := on(host, "SHOW data_checksums"); got != "on" {
			t.Errorf("%s has checksums %q", host, got)
		}
	}
}

// losePrimary cuts the power of the primary while an application writes.
func losePrimary(t *testing.T, bed *testbed.Bed, primary, replica string) {
	t.Helper()
	ctx := within(t, 3*time.Minute)
	if err := bed.CreateApp(ctx, primary); err != nil {
		t.Fatal(err)
	}
	w, err := bed.StartWriter(ctx, 1, primary, replica)
	if err != nil {
		t.Fatal(err)
	}
	for range 50 {
		if _, err := w.WaitAck(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if err := bed.PowerOff(primary); err != nil {
		t.Fatal(err)
	}
	if _, err := bed.WaitStatus(ctx, replica, replica+" to lead", func(s api.Status) bool { return s.Leader == replica }); err != nil {
		t.Fatal(err)
	}
	if _, err := w.WaitAck(ctx); err != nil {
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

// askOld asks the old application's database on a node.
func askOld(t *testing.T, bed *testbed.Bed, host, query string) string {
	t.Helper()
	out, err := bed.Pgha(within(t, time.Minute), host, "psql", "--node", host, "-d", oldDatabase, "-XAtqc", query)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

// oldChanges reads the rows that the slot from before the adoption still has.
const oldChanges = "SELECT count(*) FROM pg_logical_slot_get_changes('debezium', NULL, NULL) WHERE data LIKE '%INSERT%'"

// readChanges does what a consumer does that was away during the adoption, until the
// replica's copy of its slot has come as far, and leaves it ten rows.
func readChanges(t *testing.T, bed *testbed.Bed, primary, replica string) {
	t.Helper()
	if got := askOld(t, bed, primary, oldChanges); got != "1000" {
		t.Errorf("the old slot has %s changes, want 1000", got)
	}
	reached := "SELECT restart_lsn >= '" + askOld(t, bed, primary, "SELECT pg_current_wal_lsn()") + "' FROM pg_replication_slots WHERE slot_name = 'debezium'"
	err := testbed.Until(within(t, 3*time.Minute), "the replica's copy of the slot", func() error {
		askOld(t, bed, primary, "CHECKPOINT")
		askOld(t, bed, primary, oldChanges)
		// It restarts for its copy.
		out, err := bed.Pgha(t.Context(), replica, "psql", "--node", replica, "-XAtqc", reached)
		if err == nil && strings.TrimSpace(out) != "t" {
			err = fmt.Errorf("it is %q that it has come as far", out)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	askOld(t, bed, primary, `INSERT INTO "Mein Schema"."Alte Tabelle" SELECT generate_series(1, 10)`)
}

// oldRows counts the old application's rows.
func oldRows(t *testing.T, bed *testbed.Bed, host, password string) (n int) {
	t.Helper()
	ctx := within(t, time.Minute)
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
	// Its own search_path leads there.
	if err := conn.QueryRow(ctx, `SELECT count(*) FROM "Alte Tabelle"`).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

// makeSpace makes the place of the old server's table space.
func makeSpace(t *testing.T, bed *testbed.Bed, host string) {
	t.Helper()
	if _, err := bed.Host(host).Run(within(t, time.Minute), "install", "-d", "-o", "postgres", "-m", "0700", "/var/lib/pgha/old", adoptedSpace); err != nil {
		t.Fatal(err)
	}
}

// makeOldDatabase makes a PostgreSQL that has lived, and was shut down in order.
func makeOldDatabase(t *testing.T, bed *testbed.Bed, host string) {
	t.Helper()
	makeSpace(t, bed, host)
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
	if _, err := bed.Host(host).RunAs(within(t, 2*time.Minute), "postgres", "env", "DIR="+adoptedDir, "SPACE="+adoptedSpace,
		"OLD_USER="+oldUser, "OLD_DB="+oldDatabase, "OLD_PASSWORD="+oldPassword, "/bin/sh", "-c", script); err != nil {
		t.Fatal(err)
	}
}

// interruptJoin kills a join as soon as it has written the keys that the
// cluster knows it by.
func interruptJoin(t *testing.T, bed *testbed.Bed, host, token string) {
	t.Helper()
	ctx := within(t, 2*time.Minute)
	if err := bed.Start(ctx, host, "join", "--no-service", "--yes", "--json", "--memory", testbed.Memory,
		"--name", host, "--address", bed.Addr(host), token); err != nil {
		t.Fatal(err)
	}
	// They are there for a tenth of a second: what they are for is quickly done. Then the
	// certificate is there, and the join goes on for a while.
	seen := func() (err error) {
		for _, name := range []string{"joining-node.key", "node.pem"} {
			if _, err = os.Stat(bed.Host(host).Path("/var/lib/pgha/pki/" + name)); err == nil {
				return nil
			}
		}
		return err
	}
	look := time.NewTicker(time.Millisecond)
	defer look.Stop()
	for err := seen(); err != nil; err = seen() {
		select {
		case <-ctx.Done():
			t.Fatalf("the join's keys were not seen: %v", err)
		case <-look.C:
		}
	}
	if err := bed.Kill(host); err != nil {
		t.Fatal(err)
	}
}

func wantSQL(t *testing.T, bed *testbed.Bed, host, query, want string) {
	t.Helper()
	out, err := bed.Pgha(within(t, time.Minute), host, "psql", "-XAtqc", query)
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.TrimSpace(out); got != want {
		t.Errorf("%s gave %q, want %q", query, got, want)
	}
}
