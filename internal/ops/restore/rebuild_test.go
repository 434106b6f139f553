//go:build integration || full

package restore

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/postgres"
	"pgha/tests/safety"
)

// serve starts the site's living server on the data that is there now, which has its
// settings, until stop is called.
func (s *site) serve(t *testing.T) (conn *pgx.Conn, stop func()) {
	t.Helper()
	data := filepath.Join(s.dir, "live")
	s.run(t, "pg_ctl", "start", "-D", data, "-s", "-w", "-t", "120", "-l", filepath.Join(s.dir, "again.log"))
	c, err := postgres.AsSuperuser(filepath.Join(s.dir, "socket"), scratchPort)
	must(t, err)
	c.RuntimeParams["synchronous_commit"] = "local" // the site has no standby
	conn, err = pgx.ConnectConfig(t.Context(), c)
	must(t, err)
	return conn, func() {
		must(t, conn.Close(context.Background()))
		s.run(t, "pg_ctl", "stop", "-D", data, "-s", "-w", "-m", "fast")
	}
}

// TestRebuild goes back with the real PostgreSQL and pgBackRest, writes on, and goes back
// to before that: each history is archived from its first moment, and the newest one is
// what a later restore follows.
func TestRebuild(t *testing.T) {
	s := newSite(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	space := s.mkdir(t, "space")
	tell(t, s.live, "CREATE TABLESPACE fast LOCATION '"+space+"'")
	tell(t, s.live, "CREATE TABLE orders (id int) TABLESPACE fast")

	// The first heartbeat is written while somebody else makes its table.
	c, err := postgres.AsSuperuser(filepath.Join(s.dir, "socket"), scratchPort)
	must(t, err)
	c.RuntimeParams["synchronous_commit"] = "local" // the site has no standby
	other, err := pgx.ConnectConfig(ctx, c)
	must(t, err)
	tell(t, other, "BEGIN")
	tell(t, other, beatTableSQL)
	written := make(chan error, 1)
	go func() { written <- beatOn(ctx, s.live) }()
	for ask(t, other, "SELECT (count(*) > 0)::text FROM pg_locks WHERE NOT granted") == "false" && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	tell(t, other, "COMMIT")
	must(t, <-written)
	must(t, other.Close(ctx))

	must(t, s.engine.Backup(ctx, 1, true, nil))
	info, err := s.engine.Info(ctx)
	must(t, err)
	made := info.Backups[0]
	for time.Now().Before(whole(made)) {
		time.Sleep(10 * time.Millisecond)
	}
	tell(t, s.live, "INSERT INTO orders VALUES (1)")
	var before time.Time
	must(t, s.live.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&before))
	tell(t, s.live, "INSERT INTO orders VALUES (2)")
	must(t, sealWAL(ctx, s.live))
	live := filepath.Join(s.dir, "live")
	s.run(t, "pg_ctl", "stop", "-D", live, "-s", "-w", "-m", "fast")
	t.Cleanup(func() { s.run(t, "pg_ctl", "start", "-D", live, "-s", "-w", "-l", filepath.Join(s.dir, "end.log")) }) // the site ends it

	wal := filepath.Join(s.dir, "wal")
	must(t, os.Rename(filepath.Join(live, walDir), wal))
	must(t, os.Symlink(wal, filepath.Join(live, walDir)))

	p := s.place()
	plan := s.plan(t, target{at: before})
	const rows = "SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders"
	back, err := p.replacing(live, plan, hears{}).restoreDurable(ctx, plan)
	must(t, err)
	if back.Timeline != 2 || back.Databases != 2 || back.Size == 0 || back.Newest.After(before) {
		t.Errorf("the restored database is told as %+v", back)
	}
	conf, err := os.ReadFile(filepath.Join(p.data(), "postgresql.auto.conf"))
	must(t, err)
	if strings.Contains(string(conf), "recovery_target") || strings.Contains(string(conf), "\nrestore_command") {
		t.Errorf("what the recovery was told is left: %s", conf)
	}
	for range 2 { // what was cut off can be repeated
		must(t, keepParts(p.data(), "20261221T140259.000"))
	}
	must(t, move(live, live+".former"))
	must(t, move(p.data(), live))
	leads := func(want map[string]string) {
		t.Helper()
		parts, err := partsOf(live)
		must(t, err)
		for _, p := range parts {
			if want[p.home()] != filepath.Base(p.place) {
				t.Errorf("%s leads to %s", p.link, p.place)
			}
		}
		if len(parts) != len(want) {
			t.Errorf("the database has the parts %v", parts)
		}
	}
	leads(map[string]string{space: "pgha.20261221T140259-16384", wal: "pgha.20261221T140259-pg_wal"})
	conn, stop := s.serve(t)
	if got := ask(t, conn, rows); got != "1" {
		safety.WrongRestoredData.Errorf(t, "the restored database has the orders %q", got)
	}
	tell(t, conn, "INSERT INTO orders VALUES (3)")
	tell(t, conn, "CREATE TABLESPACE short LOCATION '"+s.mkdir(t, "short")+"'") // younger than the backup
	tell(t, conn, "DROP TABLESPACE short")
	must(t, sealWAL(ctx, conn))
	stop()

	// The former data goes on, and does not take what was written since for its own.
	former := s.place()
	former.Dir, former.former = "", live+".former"
	for _, timeline := range []uint32{3, 3} { // what was cut off can be repeated
		again, err := former.resume(ctx, pgbackrest.GetCommand(s.engine.Config, former.former), hears{})
		must(t, err)
		if again.Timeline < timeline {
			t.Errorf("the way back leads to timeline %d", again.Timeline)
		}
	}
	for range 2 {
		must(t, hideParts(live, live+".former"))
	}
	for _, dir := range []string{space, wal} {
		if there, err := filepath.Glob(filepath.Join(dir, "pgsql_tmp.pgha.*")); len(there) != 1 || err != nil {
			t.Errorf("what was undone is seen in %s", dir)
		}
	}
	must(t, move(live, live+".undone"))
	must(t, move(live+".former", live))
	leads(map[string]string{space: "space", wal: "wal"})
	conn, stop = s.serve(t)
	if got := ask(t, conn, rows); got != "1 2" {
		safety.WrongRestoredData.Errorf(t, "the way back leads to the orders %q", got)
	}
	tell(t, conn, "INSERT INTO orders VALUES (4)")
	must(t, sealWAL(ctx, conn))
	stop()

	stored, err := s.engine.Archive(ctx, 1, made.Archive)
	must(t, err)
	if gaps := pgbackrest.Gaps(stored, info.Backups, pgbackrest.DefaultSegmentSize); len(gaps) > 0 {
		t.Errorf("WAL seems to be missing: %+v", gaps)
	}

	// From the same backup to the end of each history: beside the data, and over it.
	past, err := p.restoreScratch(ctx, s.plan(t, target{}), true, hears{})
	must(t, err)
	conn, err = past.connect(ctx, "postgres")
	must(t, err)
	if got := ask(t, conn, rows); got != "1 2 4" {
		safety.WrongRestoredData.Errorf(t, "the newest history ends with the orders %q", got)
	}
	must(t, conn.Close(ctx))
	must(t, past.stop(ctx))
	plan = s.plan(t, target{timeline: 2})
	former.former = live
	// Other histories were there while nothing was archived.
	former.taken = 9
	over, err := former.overwriting(plan, hears{}).restoreDurable(ctx, plan)
	must(t, err)
	if all, err := histories(live); err != nil || over.Timeline != 10 || slices.Contains(all, 9) {
		t.Errorf("the new history is timeline %d, beside %v, %v", over.Timeline, all, err)
	}
	if _, err := os.Stat(historyFile(live, 9)); err == nil {
		t.Error("what has kept the number of another timeline is left")
	}
	leads(map[string]string{space: "space", wal: "wal"})
	conn, stop = s.serve(t)
	if got := ask(t, conn, rows); got != "1 3" {
		safety.WrongRestoredData.Errorf(t, "the history that was taken back ends with the orders %q", got)
	}
	stop()
}
