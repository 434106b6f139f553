//go:build full

package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"

	"pgha/internal/pg/pgtool"
	"pgha/tests/safety"
)

// TestScratchCutOff ends a copy on its way: by who has asked for it, and by a daemon that
// finds it.
func TestScratchCutOff(t *testing.T) {
	s := newSite(t)
	must(t, s.engine.Backup(t.Context(), 1, true, nil))
	p := s.place()
	interrupted := errors.New("interrupted")
	for name, cut := range map[string]func(context.CancelCauseFunc){
		"by who has asked": func(cancel context.CancelCauseFunc) { cancel(interrupted) },
		"by another daemon": func(context.CancelCauseFunc) {
			if pids, err := pgtool.Processes(p.data()); len(pids) == 0 || err != nil {
				t.Errorf("the copy on its way is not found: %v", err)
			}
			must(t, pgtool.KillAllIn(t.Context(), p.data()))
		},
	} {
		ctx, cancel := context.WithCancelCause(t.Context())
		begun := false
		_, err := p.restoreScratch(ctx, s.plan(t, target{}), false, hears{copied: func(float64) {
			if !begun {
				begun = true
				cut(cancel)
			}
		}})
		if err == nil || !begun {
			t.Errorf("%s: the copy was made all the same", name)
		}
		cancel(nil)
		gone(t, name, p)
	}
}

// gone fails if anything of a scratch server is left.
func gone(t *testing.T, when string, p Place) {
	t.Helper()
	for _, dir := range []string{p.Dir, p.Run} {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %s is left (%v)", when, dir, err)
		}
	}
	if pids, err := pgtool.Processes(p.data()); len(pids) > 0 || err != nil {
		t.Errorf("%s: processes %v are left (%v)", when, pids, err)
	}
}

// TestScratch goes back to before an accident beside the living database, with the real
// PostgreSQL and pgBackRest.
func TestScratch(t *testing.T) {
	s := newSite(t)
	ctx := t.Context()
	space := s.mkdir(t, "space")
	tell(t, s.live, "CREATE TABLESPACE fast LOCATION '"+space+"'")
	tell(t, s.live, "CREATE TABLE orders (id int PRIMARY KEY) TABLESPACE fast")
	tell(t, s.live, "INSERT INTO orders SELECT generate_series(1, 100)")
	must(t, s.engine.Backup(ctx, 1, true, nil))
	info, err := s.engine.Info(ctx)
	must(t, err)
	made := info.Backups[0]
	for time.Now().Before(whole(made)) {
		time.Sleep(10 * time.Millisecond)
	}
	tell(t, s.live, "INSERT INTO orders SELECT generate_series(101, 200)")
	tell(t, s.live, `SELECT pg_create_restore_point('Ann''s \2027')`)
	var before time.Time
	must(t, s.live.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&before))
	if count := writtenSince(ctx, s.live, before); count >= 0 {
		t.Errorf("before the first heartbeat %d transactions are counted", count)
	}
	tell(t, s.live, "DROP TABLE orders")
	must(t, sealWAL(ctx, s.live))
	for i := range 3 {
		if count := writtenSince(ctx, s.live, time.Now().Add(time.Hour)); count != int64(i) {
			t.Errorf("after %d transactions %d are counted", i, count)
		}
		tell(t, s.live, "CREATE TABLE more"+fmt.Sprint(i)+" ()")
	}

	p := s.place()
	const rows = "SELECT count(*)::text || ' ' || max(id) FROM orders"
	for name, to := range map[string]target{"a time": {at: before}, "a point": {point: `Ann's \2027`}} {
		var copied float64
		past, err := p.restoreScratch(ctx, s.plan(t, to), true, hears{copied: func(done float64) { copied = done }})
		must(t, err)
		conn, err := past.connect(ctx, "postgres")
		must(t, err)
		if got := ask(t, conn, rows); got != "200 200" {
			safety.WrongRestoredData.Errorf(t, "%s: the dropped table has %s", name, got)
		}
		if copied != 1 {
			t.Errorf("%s: copy progress is %v, want 1", name, copied)
		}
		tell(t, conn, "RESET default_transaction_read_only") // as in a client's session
		if _, err := conn.Exec(ctx, "DELETE FROM orders"); err == nil || !strings.Contains(err.Error(), "read-only") {
			t.Errorf("%s: a change of the past: %v", name, err)
		}
		for setting, want := range map[string]string{"archive_mode": "off", "listen_addresses": "", "max_connections": "130", "synchronous_standby_names": "", "max_logical_replication_workers": "0"} {
			if got := ask(t, conn, "SELECT current_setting('"+setting+"')"); got != want {
				t.Errorf("%s: %s is %q, want %q", name, setting, got, want)
			}
		}
		if at := newestCommit(past.read()); at.IsZero() || at.After(before) {
			t.Errorf("%s: the last commit is told as of %s, the target was %s", name, at, before)
		}
		must(t, conn.Close(ctx))
		must(t, past.stop(ctx))
		gone(t, name, p)
	}
	if got := ask(t, s.live, "SELECT count(*)::text FROM pg_tablespace WHERE spcname = 'fast'"); got != "1" {
		t.Error("the living database has lost its table space")
	}

	var short notReached
	_, err = p.restoreScratch(ctx, s.plan(t, target{at: time.Now()}), true, hears{})
	if !errors.As(err, &short) || short.newest.Before(before) {
		t.Errorf("a target after the last commit: %v, %v", err, short.newest)
	}
	gone(t, "a target that was not reached", p)
	// That is what newest is for: a time just before it can be had.
	past, err := p.restoreScratch(ctx, s.plan(t, target{at: short.newest.Add(-time.Microsecond)}), true, hears{})
	must(t, err)

	// A daemon that died knows nothing of it any more; the next one does not need to.
	must(t, s.place().Clear(ctx))
	gone(t, "after a crash", p)
	<-past.ended
	past.end()

	// A table space that is younger than the backup is where the living one has it.
	slow := s.mkdir(t, "slow")
	tell(t, s.live, "CREATE TABLESPACE slow LOCATION '"+slow+"'")
	tell(t, s.live, "CREATE TABLE parcels (id int) TABLESPACE slow")
	must(t, sealWAL(ctx, s.live))
	if _, err = p.restoreScratch(ctx, s.plan(t, target{}), true, hears{}); !errors.As(err, new(youngSpace)) || !strings.Contains(err.Error(), "the table space in "+slow+" was created after the backup") {
		t.Errorf("a table space of the living database is written to: %v", err)
	}
	gone(t, "a new table space", p)

	tell(t, s.live, "ALTER SYSTEM SET archive_command = '/bin/true'")
	tell(t, s.live, "SELECT pg_reload_conf()")
	for deadline := time.Now().Add(time.Minute); ask(t, s.live, "SHOW archive_command") != "/bin/true" && time.Now().Before(deadline); {
	}
	if err := sealWAL(ctx, s.live); !errors.Is(err, errGivenUp) {
		t.Errorf("WAL that is given up is taken for stored: %v", err)
	}
}
