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

	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
)

// TestInPlaceRestoreAndUndo restores, writes and undoes with real PostgreSQL and pgBackRest. Each timeline must be archived from
// its start, and a later restore must follow the newest.
func TestInPlaceRestoreAndUndo(t *testing.T) {
	s := newFixture(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	tablespace := s.mkdir(t, "space")
	execSQL(t, s.live, "CREATE TABLESPACE fast LOCATION '"+tablespace+"'")
	execSQL(t, s.live, "CREATE TABLE orders (id int) TABLESPACE fast")

	must.Succeed(t, s.repository.Backup(ctx, 1, true, nil))
	info, err := s.repository.Info(ctx)
	must.Succeed(t, err)
	backup := info.Backups[0]
	for time.Now().Before(restorableFrom(backup)) {
		time.Sleep(10 * time.Millisecond)
	}
	execSQL(t, s.live, "INSERT INTO orders VALUES (1)")
	var before time.Time
	must.Succeed(t, s.live.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&before))
	execSQL(t, s.live, "INSERT INTO orders VALUES (2)")
	must.Succeed(t, switchAndArchiveWAL(ctx, s.live))
	live := filepath.Join(s.dir, "live")
	s.run(t, "pg_ctl", "stop", "-D", live, "-s", "-w", "-m", "fast")
	t.Cleanup(func() { s.run(t, "pg_ctl", "start", "-D", live, "-s", "-w", "-l", filepath.Join(s.dir, "end.log")) }) // the fixture stops it

	wal := filepath.Join(s.dir, "wal")
	must.Succeed(t, os.Rename(filepath.Join(live, walDir), wal))
	must.Succeed(t, os.Symlink(wal, filepath.Join(live, walDir)))

	p := workspaceOfE(s)
	plan := planOfE(t, s, Target{At: before})
	const rows = "SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders"
	result, err := p.replacementRecovery(live, plan, progressHooks{}).restoreDurable(ctx, plan)
	must.Succeed(t, err)
	if result.Timeline != 2 || result.Databases != 2 || result.Size == 0 || result.Newest.After(before) {
		t.Errorf("the restored database is told as %+v", result)
	}
	conf, err := os.ReadFile(filepath.Join(p.dataDir(), "postgresql.auto.conf"))
	must.Succeed(t, err)
	if strings.Contains(string(conf), "recovery_target") || strings.Contains(string(conf), "\nrestore_command") {
		t.Errorf("what the recovery was told is left: %s", conf)
	}
	for range 2 { // idempotent
		must.Succeed(t, finalizeLinkedDirs(p.dataDir(), "20261221T140259.000"))
	}
	must.Succeed(t, moveDir(live, live+".former"))
	must.Succeed(t, moveDir(p.dataDir(), live))
	assertLinks := func(want map[string]string) {
		t.Helper()
		dirs, err := listLinkedDirs(live)
		must.Succeed(t, err)
		for _, p := range dirs {
			if want[p.baseDir()] != filepath.Base(p.path) {
				t.Errorf("%s leads to %s", p.link, p.path)
			}
		}
		if len(dirs) != len(want) {
			t.Errorf("the database has the parts %v", dirs)
		}
	}
	assertLinks(map[string]string{tablespace: "pgha.20261221T140259-16384", wal: "pgha.20261221T140259-pg_wal"})
	conn, stop := s.startLive(t)
	if got := queryString(t, conn, rows); got != "1" {
		safety.WrongRestoredData.Errorf(t, "the restored database has the orders %q", got)
	}
	execSQL(t, conn, "INSERT INTO orders VALUES (3)")
	execSQL(t, conn, "CREATE TABLESPACE short LOCATION '"+s.mkdir(t, "short")+"'") // newer than the backup
	execSQL(t, conn, "DROP TABLESPACE short")
	must.Succeed(t, switchAndArchiveWAL(ctx, conn))
	stop()

	// The former data must resume without replaying the later writes.
	former := workspaceOfE(s)
	former.Dir, former.existingData = "", live+".former"
	for _, timeline := range []uint32{3, 3} { // idempotent
		resumed, err := former.resume(ctx, pgbackrest.RestoreCommand(s.repository.Config, former.existingData), progressHooks{})
		must.Succeed(t, err)
		if resumed.Timeline < timeline {
			t.Errorf("the way back leads to timeline %d", resumed.Timeline)
		}
	}
	for range 2 {
		must.Succeed(t, hideLinkedDirs(live, live+".former"))
	}
	for _, dir := range []string{tablespace, wal} {
		if hidden, err := filepath.Glob(filepath.Join(dir, "pgsql_tmp.pgha.*")); len(hidden) != 1 || err != nil {
			t.Errorf("what was undone is seen in %s", dir)
		}
	}
	must.Succeed(t, moveDir(live, live+".undone"))
	must.Succeed(t, moveDir(live+".former", live))
	assertLinks(map[string]string{tablespace: "space", wal: "wal"})
	conn, stop = s.startLive(t)
	if got := queryString(t, conn, rows); got != "1 2" {
		safety.WrongRestoredData.Errorf(t, "the way back leads to the orders %q", got)
	}
	execSQL(t, conn, "INSERT INTO orders VALUES (4)")
	must.Succeed(t, switchAndArchiveWAL(ctx, conn))
	stop()

	stored, err := s.repository.Archive(ctx, 1, backup.Archive)
	must.Succeed(t, err)
	if gaps := pgbackrest.FindGaps(stored, info.Backups, pgbackrest.DefaultSegmentSize); len(gaps) > 0 {
		t.Errorf("WAL seems to be missing: %+v", gaps)
	}

	// Restore the same backup to the end of each timeline: as a side instance, then by overwriting.
	side, err := p.restoreScratch(ctx, planOfE(t, s, Latest()), true, progressHooks{})
	must.Succeed(t, err)
	conn, err = side.connect(ctx, "postgres")
	must.Succeed(t, err)
	if got := queryString(t, conn, rows); got != "1 2 4" {
		safety.WrongRestoredData.Errorf(t, "the newest history ends with the orders %q", got)
	}
	must.Succeed(t, conn.Close(ctx))
	must.Succeed(t, side.destroy(ctx))
	plan = planOfE(t, s, Target{Timeline: 2})
	former.existingData = live
	// Simulate timelines created while archiving was off.
	former.highestTimeline = 9
	overwritten, err := former.overwriteRecovery(plan, progressHooks{}).restoreDurable(ctx, plan)
	must.Succeed(t, err)
	if all, err := listTimelines(live); err != nil || overwritten.Timeline != 10 || slices.Contains(all, 9) {
		t.Errorf("the new history is timeline %d, beside %v, %v", overwritten.Timeline, all, err)
	}
	if _, err := os.Stat(historyFile(live, 9)); err == nil {
		t.Error("what has kept the number of another timeline is left")
	}
	assertLinks(map[string]string{tablespace: "space", wal: "wal"})
	conn, stop = s.startLive(t)
	if got := queryString(t, conn, rows); got != "1 3" {
		safety.WrongRestoredData.Errorf(t, "the history that was taken back ends with the orders %q", got)
	}
	stop()
}
