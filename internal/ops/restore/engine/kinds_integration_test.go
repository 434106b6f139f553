//go:build integration || full

package engine

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/safety"
)

// TestInPlaceRestoreAndUndo restores, writes and undoes with real PostgreSQL and pgBackRest. Each timeline must be archived from
// its start, and a later restore must follow the newest.
func TestInPlaceRestoreAndUndo(t *testing.T) {
	s := restoretest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	tablespace := s.Mkdir(t, "space")
	restoretest.Exec(t, s.Live, "CREATE TABLESPACE fast LOCATION '"+tablespace+"'")
	restoretest.Exec(t, s.Live, "CREATE TABLE orders (id int) TABLESPACE fast")

	must.Succeed(t, s.Repository.Backup(ctx, 1, true, nil))
	info, err := s.Repository.Info(ctx)
	must.Succeed(t, err)
	backup := info.Backups[0]
	for time.Now().Before(selection.RestorableFrom(backup)) {
		time.Sleep(10 * time.Millisecond)
	}
	restoretest.Exec(t, s.Live, "INSERT INTO orders VALUES (1)")
	var before time.Time
	must.Succeed(t, s.Live.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&before))
	restoretest.Exec(t, s.Live, "INSERT INTO orders VALUES (2)")
	must.Succeed(t, archivewal.Switch(ctx, s.Live))
	live := filepath.Join(s.Dir, "live")
	s.Run(t, "pg_ctl", "stop", "-D", live, "-s", "-w", "-m", "fast")
	t.Cleanup(func() { s.Run(t, "pg_ctl", "start", "-D", live, "-s", "-w", "-l", filepath.Join(s.Dir, "end.log")) }) // the fixture stops it

	walPath := filepath.Join(s.Dir, "wal")
	must.Succeed(t, os.Rename(filepath.Join(live, datadirs.WALDir), walPath))
	must.Succeed(t, os.Symlink(walPath, filepath.Join(live, datadirs.WALDir)))

	p := workspaceOf(s)
	plan := planOf(t, s, target.Target{At: before})
	const rows = "SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders"
	result, err := p.ReplacementRecovery(live, plan, Hooks{}).RestoreDurable(ctx, plan)
	must.Succeed(t, err)
	if result.Timeline != 2 || result.Databases != 2 || result.Size == 0 || result.Newest.After(before) {
		t.Errorf("the restored database is told as %+v", result)
	}
	conf, err := os.ReadFile(filepath.Join(p.DataDir(), "postgresql.auto.conf"))
	must.Succeed(t, err)
	if strings.Contains(string(conf), "recovery_target") || strings.Contains(string(conf), "\nrestore_command") {
		t.Errorf("what the recovery was told is left: %s", conf)
	}
	for range 2 { // idempotent
		must.Succeed(t, datadirs.FinalizeLinked(p.DataDir(), "20261221T140259.000"))
	}
	must.Succeed(t, datadirs.Move(live, live+".former"))
	must.Succeed(t, datadirs.Move(p.DataDir(), live))
	assertLinks := func(want map[string]string) {
		t.Helper()
		dirs, err := datadirs.ListLinked(live)
		must.Succeed(t, err)
		for _, p := range dirs {
			if want[p.BaseDir()] != filepath.Base(p.Path) {
				t.Errorf("%s leads to %s", p.Link, p.Path)
			}
		}
		if len(dirs) != len(want) {
			t.Errorf("the database has the parts %v", dirs)
		}
	}
	assertLinks(map[string]string{tablespace: "pgha.20261221T140259-16384", walPath: "pgha.20261221T140259-pg_wal"})
	conn, stop := s.StartLive(t)
	if got := restoretest.Query(t, conn, rows); got != "1" {
		safety.WrongRestoredData.Errorf(t, "the restored database has the orders %q", got)
	}
	restoretest.Exec(t, conn, "INSERT INTO orders VALUES (3)")
	restoretest.Exec(t, conn, "CREATE TABLESPACE short LOCATION '"+s.Mkdir(t, "short")+"'") // newer than the backup
	restoretest.Exec(t, conn, "DROP TABLESPACE short")
	must.Succeed(t, archivewal.Switch(ctx, conn))
	stop()

	// The former data must resume without replaying the later writes.
	former := workspaceOf(s)
	former.Dir, former.ExistingData = "", live+".former"
	for _, timeline := range []uint32{3, 3} { // idempotent
		resumed, err := former.Resume(ctx, pgbackrest.RestoreCommand(s.Repository.Config, former.ExistingData), Hooks{})
		must.Succeed(t, err)
		if resumed.Timeline < timeline {
			t.Errorf("the way back leads to timeline %d", resumed.Timeline)
		}
	}
	for range 2 {
		must.Succeed(t, datadirs.HideLinked(live, live+".former"))
	}
	for _, dir := range []string{tablespace, walPath} {
		if hidden, err := filepath.Glob(filepath.Join(dir, "pgsql_tmp.pgha.*")); len(hidden) != 1 || err != nil {
			t.Errorf("what was undone is seen in %s", dir)
		}
	}
	must.Succeed(t, datadirs.Move(live, live+".undone"))
	must.Succeed(t, datadirs.Move(live+".former", live))
	assertLinks(map[string]string{tablespace: "space", walPath: "wal"})
	conn, stop = s.StartLive(t)
	if got := restoretest.Query(t, conn, rows); got != "1 2" {
		safety.WrongRestoredData.Errorf(t, "the way back leads to the orders %q", got)
	}
	restoretest.Exec(t, conn, "INSERT INTO orders VALUES (4)")
	must.Succeed(t, archivewal.Switch(ctx, conn))
	stop()

	stored, err := s.Repository.Archive(ctx, 1, backup.Archive)
	must.Succeed(t, err)
	if gaps := pgbackrest.FindGaps(stored, info.Backups, wal.DefaultSegmentSize); len(gaps) > 0 {
		t.Errorf("WAL seems to be missing: %+v", gaps)
	}

	// Restore the same backup to the end of each timeline: as a side instance, then by overwriting.
	side, err := p.RestoreScratch(ctx, planOf(t, s, target.Latest()), true, Hooks{})
	must.Succeed(t, err)
	conn, err = side.Connect(ctx, "postgres")
	must.Succeed(t, err)
	if got := restoretest.Query(t, conn, rows); got != "1 2 4" {
		safety.WrongRestoredData.Errorf(t, "the newest history ends with the orders %q", got)
	}
	must.Succeed(t, conn.Close(ctx))
	must.Succeed(t, side.Destroy(ctx))
	plan = planOf(t, s, target.Target{Timeline: 2})
	former.ExistingData = live
	// Simulate timelines created while archiving was off.
	former.HighestTimeline = 9
	overwritten, err := former.OverwriteRecovery(plan, Hooks{}).RestoreDurable(ctx, plan)
	must.Succeed(t, err)
	if all, err := datadirs.ListTimelines(live); err != nil || overwritten.Timeline != 10 || slices.Contains(all, 9) {
		t.Errorf("the new history is timeline %d, beside %v, %v", overwritten.Timeline, all, err)
	}
	if _, err := os.Stat(datadirs.HistoryFile(live, 9)); err == nil {
		t.Error("what has kept the number of another timeline is left")
	}
	assertLinks(map[string]string{tablespace: "space", walPath: "wal"})
	conn, stop = s.StartLive(t)
	if got := restoretest.Query(t, conn, rows); got != "1 3" {
		safety.WrongRestoredData.Errorf(t, "the history that was taken back ends with the orders %q", got)
	}
	stop()
}
