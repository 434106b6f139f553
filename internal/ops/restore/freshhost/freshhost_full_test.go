//go:build full

package freshhost

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/safety"
)

// flakyRepository records the last restore's options and can simulate an unreachable repository.
type flakyRepository struct {
	selection.Repository
	last        pgbackrest.RestoreOptions
	err         error
	failMidCopy bool
}

func (e *flakyRepository) Restore(ctx context.Context, o pgbackrest.RestoreOptions, progress pgbackrest.Progress) error {
	if e.last = o; e.failMidCopy {
		return errors.Join(e.err, os.WriteFile(filepath.Join(o.Dir, "backup.manifest"), nil, 0o600))
	}
	if e.err != nil {
		return e.err
	}
	return e.Repository.Restore(ctx, o, progress)
}

// TestFreshHostRetryReusesCopy restores a database with a tablespace on a host that lacks its locale. Retries must reuse the copy
// and keep unrelated files in the tablespace directory.
func TestFreshHostRetryReusesCopy(t *testing.T) {
	s := restoretest.Start(t)
	ctx := t.Context()
	tablespace := s.Mkdir(t, "space")
	restoretest.Exec(t, s.Live, "CREATE TABLESPACE fast LOCATION '"+tablespace+"'")
	restoretest.Exec(t, s.Live, "CREATE TABLE orders TABLESPACE fast AS SELECT 1 AS id")
	locale := restoretest.Query(t, s.Live, "SELECT datcollate::text FROM pg_database WHERE datname = 'postgres'")
	s.BackUp(t)
	restoretest.Exec(t, s.Live, "UPDATE pg_database SET datcollate = 'tlh_XX.UTF-8' WHERE datname = 'postgres'")
	must.Succeed(t, archivewal.Switch(ctx, s.Live))

	b := newFreshHost(s)
	engine := &flakyRepository{Repository: s.Repository}
	b.Repository = engine
	f, err := b.FindSource(ctx, "")
	must.Succeed(t, err)
	refused := func(want string) {
		t.Helper()
		if err := b.CheckStorage(ctx, f); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("there is room: %v, want %s", err, want)
		}
	}
	refused("has another database's files: move " + tablespace + "/PG_")
	must.Succeed(t, os.Rename(tablespace, tablespace+".live"))
	// needed by the fixture's cleanup
	defer func() {
		must.Succeed(t, errors.Join(os.RemoveAll(tablespace), os.Rename(tablespace+".live", tablespace)))
	}()
	refused("the tablespace in " + tablespace + " has no directory: create it with")
	s.Mkdir(t, "space")
	must.Succeed(t, b.CheckStorage(ctx, f))
	must.Succeed(t, os.WriteFile(filepath.Join(tablespace, "note"), nil, 0o600))

	files := func() []string {
		all, err := filepath.Glob(filepath.Join(tablespace, "*"))
		must.Succeed(t, err)
		return all
	}
	report := func(string, ...any) {}
	engine.err = errors.New("the store is away")
	if _, err := b.Restore(ctx, f, report); !errors.Is(err, engine.err) || errors.As(err, new(ResumableError)) {
		t.Errorf("without the store, at first: %v", err)
	}
	engine.failMidCopy = true
	if _, err := b.Restore(ctx, f, report); !errors.Is(err, engine.err) || !errors.As(err, new(ResumableError)) {
		t.Errorf("cut off while it copies, at first: %v", err)
	}
	must.Succeed(t, b.Clear(ctx))
	engine.err, engine.failMidCopy = nil, false
	for _, wantDelta := range []bool{false, true} {
		_, err := b.Restore(ctx, f, report)
		if !errors.As(err, new(ResumableError)) || !strings.Contains(err.Error(), "tlh_XX") {
			t.Fatalf("a database that lets nobody in: %v", err)
		}
		if engine.last.Delta != wantDelta || len(files()) != 2 {
			t.Errorf("it was copied as %+v, and the tablespace has %s", engine.last, files())
		}
	}
	engine.err = errors.New("the store is away")
	if _, err := b.Restore(ctx, f, report); !errors.Is(err, engine.err) || !errors.As(err, new(ResumableError)) || len(files()) != 2 {
		t.Errorf("without the store, when there is a copy: %v", err)
	}
	engine.err = nil
	must.Succeed(t, b.Clear(ctx))
	if left := files(); len(left) != 1 || filepath.Base(left[0]) != "note" {
		t.Errorf("in the tablespace's directory are left %s", left)
	}
	_, err = b.Restore(ctx, f, report)
	if !errors.As(err, new(ResumableError)) {
		t.Fatal(err)
	}
	// Simulate installing the locale.
	restoretest.Exec(t, s.Live, "UPDATE pg_database SET datcollate = '"+locale+"' WHERE datname = 'postgres'")
	must.Succeed(t, archivewal.Switch(ctx, s.Live))
	f, err = b.FindSource(ctx, "")
	must.Succeed(t, err)
	_, err = b.Restore(ctx, f, report)
	must.Succeed(t, err)
	if left, err := patroni.InspectDataDir(b.DataDir()); err != nil || !engine.last.Delta || !left.CleanShutdown || !left.HasTablespaces {
		t.Errorf("the database is %+v, %v, copied as %+v", left, err, engine.last)
	}
	must.Succeed(t, b.Clear(ctx))
}

// TestFreshHostReplaysNewTablespace takes the way forward that a restore beside the live database names.
func TestFreshHostReplaysNewTablespace(t *testing.T) {
	s := restoretest.Start(t)
	ctx := t.Context()
	s.BackUp(t)
	tablespace := s.Mkdir(t, "space")
	restoretest.Exec(t, s.Live, "CREATE TABLESPACE fast LOCATION '"+tablespace+"'")
	restoretest.Exec(t, s.Live, "CREATE TABLE orders TABLESPACE fast AS SELECT 'after the backup' AS note")
	file := restoretest.Query(t, s.Live, "SELECT pg_relation_filepath('orders')")
	restoretest.Exec(t, s.Live, "CHECKPOINT") // the live server must not write the row into the new directory
	must.Succeed(t, archivewal.Switch(ctx, s.Live))
	must.Succeed(t, os.Rename(tablespace, tablespace+".live"))
	defer func() {
		must.Succeed(t, errors.Join(os.RemoveAll(tablespace), os.Rename(tablespace+".live", tablespace)))
	}()
	s.Mkdir(t, "space")

	h := newFreshHost(s)
	h.Clone = true
	source, err := h.FindSource(ctx, "")
	must.Succeed(t, err)
	must.Succeed(t, h.CheckStorage(ctx, source))
	_, err = h.Restore(ctx, source, t.Logf)
	must.Succeed(t, err)
	page, err := os.ReadFile(filepath.Join(h.DataDir(), file))
	must.Succeed(t, err)
	if !strings.Contains(string(page), "after the backup") {
		t.Error("the restored table lacks its row")
	}
	must.Succeed(t, h.Clear(ctx))
}

func TestFreshHostOffersPositionsForAmbiguousTime(t *testing.T) {
	f, ctx := restoretest.StartWithClock(t), t.Context()
	beforeTruncate := f.ExecAt(t, 0, "INSERT INTO orders VALUES (1)")
	f.ExecAt(t, -2*time.Hour, "TRUNCATE orders") // dated before the target, although it came after it
	must.Succeed(t, archivewal.Switch(ctx, f.Live))

	h := newFreshHost(f.Fixture)
	source, err := h.FindSource(ctx, beforeTruncate.String())
	must.Succeed(t, err)
	_, err = h.Restore(ctx, source, t.Logf)
	if err == nil || !strings.Contains(err.Error(), "clock") || strings.Count(err.Error(), "--to lsn:") < 2 {
		safety.WrongRestoredData.Errorf(t, "an ambiguous time is answered with %v", err)
	}
}
