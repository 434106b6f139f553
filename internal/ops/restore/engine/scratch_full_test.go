//go:build full

package engine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"

	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/heartbeat"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgtool"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/safety"
)

// The copy is interrupted once by its caller and once by the next daemon.
func TestInterruptedCopyIsCleanedUp(t *testing.T) {
	s := restoretest.Start(t)
	must.Succeed(t, s.Repository.Backup(t.Context(), 1, true, nil))
	p := workspaceOf(s)
	interrupted := errors.New("interrupted")
	for name, interrupt := range map[string]func(context.CancelCauseFunc){
		"by who has asked": func(cancel context.CancelCauseFunc) { cancel(interrupted) },
		"by another daemon": func(context.CancelCauseFunc) {
			if pids, err := pgtool.Processes(p.DataDir()); len(pids) == 0 || err != nil {
				t.Errorf("the copy on its way is not found: %v", err)
			}
			must.Succeed(t, pgtool.KillAllIn(t.Context(), p.DataDir()))
		},
	} {
		ctx, cancel := context.WithCancelCause(t.Context())
		started := false
		_, err := p.RestoreScratch(ctx, planOf(t, s, target.Latest()), false, Hooks{Copied: func(float64) {
			if !started {
				started = true
				interrupt(cancel)
			}
		}})
		if err == nil || !started {
			t.Errorf("%s: the copy was made all the same", name)
		}
		cancel(nil)
		assertCleanedUp(t, name, p)
	}
}

// assertCleanedUp fails if a temporary server left files or processes.
func assertCleanedUp(t *testing.T, when string, p Workspace) {
	t.Helper()
	for _, dir := range []string{p.Dir, p.RunDir} {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %s is left (%v)", when, dir, err)
		}
	}
	if pids, err := pgtool.Processes(p.DataDir()); len(pids) > 0 || err != nil {
		t.Errorf("%s: processes %v are left (%v)", when, pids, err)
	}
}

// TestScratchRestoresDroppedTable runs PITR next to a live database, with real PostgreSQL and pgBackRest.
func TestScratchRestoresDroppedTable(t *testing.T) {
	s := restoretest.Start(t)
	ctx := t.Context()
	tablespace := s.Mkdir(t, "space")
	restoretest.Exec(t, s.Live, "CREATE TABLESPACE fast LOCATION '"+tablespace+"'")
	restoretest.Exec(t, s.Live, "CREATE TABLE orders (id int PRIMARY KEY) TABLESPACE fast")
	restoretest.Exec(t, s.Live, "INSERT INTO orders SELECT generate_series(1, 100)")
	must.Succeed(t, s.Repository.Backup(ctx, 1, true, nil))
	info, err := s.Repository.Info(ctx)
	must.Succeed(t, err)
	backup := info.Backups[0]
	for time.Now().Before(selection.RestorableFrom(backup)) {
		time.Sleep(10 * time.Millisecond)
	}
	restoretest.Exec(t, s.Live, "INSERT INTO orders SELECT generate_series(101, 200)")
	restoretest.Exec(t, s.Live, `SELECT pg_create_restore_point('Ann''s \2027')`)
	var before time.Time
	must.Succeed(t, s.Live.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&before))
	if count := heartbeat.CountWritesSince(ctx, s.Live, before); count >= 0 {
		t.Errorf("before the first heartbeat %d transactions are counted", count)
	}
	restoretest.Exec(t, s.Live, "DROP TABLE orders")
	must.Succeed(t, archivewal.Switch(ctx, s.Live))
	for i := range 3 {
		if count := heartbeat.CountWritesSince(ctx, s.Live, time.Now().Add(time.Hour)); count != int64(i) {
			t.Errorf("after %d transactions %d are counted", i, count)
		}
		restoretest.Exec(t, s.Live, "CREATE TABLE more"+fmt.Sprint(i)+" ()")
	}

	p := workspaceOf(s)
	const rows = "SELECT count(*)::text || ' ' || max(id) FROM orders"
	for name, to := range map[string]target.Target{"a time": {At: before}, "a point": {Point: `Ann's \2027`}} {
		var copied float64
		side, err := p.RestoreScratch(ctx, planOf(t, s, to), true, Hooks{Copied: func(done float64) { copied = done }})
		must.Succeed(t, err)
		conn, err := side.Connect(ctx, "postgres")
		must.Succeed(t, err)
		if got := restoretest.Query(t, conn, rows); got != "200 200" {
			safety.WrongRestoredData.Errorf(t, "%s: the dropped table has %s", name, got)
		}
		if copied != 1 {
			t.Errorf("%s: copy progress is %v, want 1", name, copied)
		}
		restoretest.Exec(t, conn, "RESET default_transaction_read_only") // as in a client's session
		if _, err := conn.Exec(ctx, "DELETE FROM orders"); err == nil || !strings.Contains(err.Error(), "read-only") {
			t.Errorf("%s: a change of the past: %v", name, err)
		}
		for setting, want := range map[string]string{"archive_mode": "off", "listen_addresses": "", "max_connections": "130",
			"synchronous_standby_names": "", "max_logical_replication_workers": "0"} {
			if got := restoretest.Query(t, conn, "SELECT current_setting('"+setting+"')"); got != want {
				t.Errorf("%s: %s is %q, want %q", name, setting, got, want)
			}
		}
		if at := lastCommitFromLog(side.readLogTail()); at.IsZero() || at.After(before) {
			t.Errorf("%s: the last commit is told as of %s, the target was %s", name, at, before)
		}
		must.Succeed(t, conn.Close(ctx))
		must.Succeed(t, side.Destroy(ctx))
		assertCleanedUp(t, name, p)
	}
	if got := restoretest.Query(t, s.Live, "SELECT count(*)::text FROM pg_tablespace WHERE spcname = 'fast'"); got != "1" {
		t.Error("the living database has lost its tablespace")
	}

	var unreached TargetNotReachedError
	_, err = p.RestoreScratch(ctx, planOf(t, s, target.Target{At: time.Now()}), true, Hooks{})
	if !errors.As(err, &unreached) || unreached.lastCommit.Before(before) {
		t.Errorf("a target after the last commit: %v, %v", err, unreached.lastCommit)
	}
	assertCleanedUp(t, "a target that was not reached", p)
	// A time just before the reported last commit must be reachable.
	side, err := p.RestoreScratch(ctx, planOf(t, s, target.Target{At: unreached.lastCommit.Add(-time.Microsecond)}), true, Hooks{})
	must.Succeed(t, err)

	// After a crash, the next daemon must clean up without a handle to the server.
	must.Succeed(t, workspaceOf(s).Clear(ctx))
	assertCleanedUp(t, "after a crash", p)
	<-side.Exited
	side.Cancel()

	// A tablespace created after the backup would be replayed into the live location.
	slow := s.Mkdir(t, "slow")
	restoretest.Exec(t, s.Live, "CREATE TABLESPACE slow LOCATION '"+slow+"'")
	restoretest.Exec(t, s.Live, "CREATE TABLE parcels (id int) TABLESPACE slow")
	must.Succeed(t, archivewal.Switch(ctx, s.Live))
	if _, err = p.RestoreScratch(ctx, planOf(t, s, target.Latest()), true, Hooks{}); !errors.As(err, new(LateTablespaceError)) ||
		!strings.Contains(err.Error(), "the tablespace in "+slow+" was created after the backup") {
		t.Errorf("a tablespace of the living database is written to: %v", err)
	}
	assertCleanedUp(t, "a new tablespace", p)

	restoretest.Exec(t, s.Live, "ALTER SYSTEM SET archive_command = '/bin/true'")
	restoretest.Exec(t, s.Live, "SELECT pg_reload_conf()")
	for deadline := time.Now().Add(time.Minute); restoretest.Query(t, s.Live, "SHOW archive_command") != "/bin/true" &&
		time.Now().Before(deadline); {
	}
	if err := archivewal.Switch(ctx, s.Live); !errors.Is(err, archivewal.ErrDiscarded) {
		t.Errorf("WAL that is given up is taken for stored: %v", err)
	}
}
