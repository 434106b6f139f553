//go:build full

package restore

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// failing is an engine that says how a database was copied last, and whose store may be away.
type failing struct {
	Engine
	last pgbackrest.Restore
	away error
	half bool // it has begun before
}

func (c *failing) Restore(ctx context.Context, o pgbackrest.Restore, progress pgbackrest.Progress) error {
	if c.last = o; c.half {
		return errors.Join(c.away, os.WriteFile(filepath.Join(o.Dir, "backup.manifest"), nil, 0o600))
	}
	if c.away != nil {
		return c.away
	}
	return c.Engine.Restore(ctx, o, progress)
}

// TestBlankRepeated has a host lack what the database needs, which has a table space. What was
// copied is not copied again, and of the table space's directory nothing else is touched.
func TestBlankRepeated(t *testing.T) {
	s := newSite(t)
	ctx := t.Context()
	space := s.mkdir(t, "space")
	tell(t, s.live, "CREATE TABLESPACE fast LOCATION '"+space+"'")
	tell(t, s.live, "CREATE TABLE orders TABLESPACE fast AS SELECT 1 AS id")
	locale := ask(t, s.live, "SELECT datcollate::text FROM pg_database WHERE datname = 'postgres'")
	s.backUp(t)
	tell(t, s.live, "UPDATE pg_database SET datcollate = 'tlh_XX.UTF-8' WHERE datname = 'postgres'")
	must(t, sealWAL(ctx, s.live))

	b := s.blank()
	engine := &failing{Engine: s.engine}
	b.Engine = engine
	f, err := b.Find(ctx, "")
	must(t, err)
	refused := func(want string) {
		t.Helper()
		if err := b.Room(ctx, f); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("there is room: %v, want %s", err, want)
		}
	}
	refused("another database has its files there: move " + space + "/PG_")
	must(t, os.Rename(space, space+".live"))
	defer func() { must(t, errors.Join(os.RemoveAll(space), os.Rename(space+".live", space))) }() // the site ends it
	refused("the table space in " + space + " has no directory any more: make it with")
	s.mkdir(t, "space")
	must(t, b.Room(ctx, f))
	must(t, os.WriteFile(filepath.Join(space, "note"), nil, 0o600))

	files := func() []string {
		all, err := filepath.Glob(filepath.Join(space, "*"))
		must(t, err)
		return all
	}
	say := func(string, ...any) {}
	engine.away = errors.New("the store is away")
	if _, err := b.Restore(ctx, f, say); !errors.Is(err, engine.away) || errors.As(err, new(Copied)) {
		t.Errorf("without the store, at first: %v", err)
	}
	engine.half = true
	if _, err := b.Restore(ctx, f, say); !errors.Is(err, engine.away) || !errors.As(err, new(Copied)) {
		t.Errorf("cut off while it copies, at first: %v", err)
	}
	must(t, b.Clear(ctx))
	engine.away, engine.half = nil, false
	for _, again := range []bool{false, true} {
		_, err := b.Restore(ctx, f, say)
		if !errors.As(err, new(Copied)) || !strings.Contains(err.Error(), "tlh_XX") {
			t.Fatalf("a database that lets nobody in: %v", err)
		}
		if engine.last.Delta != again || len(files()) != 2 {
			t.Errorf("it was copied as %+v, and the table space has %s", engine.last, files())
		}
	}
	engine.away = errors.New("the store is away")
	if _, err := b.Restore(ctx, f, say); !errors.Is(err, engine.away) || !errors.As(err, new(Copied)) || len(files()) != 2 {
		t.Errorf("without the store, when there is a copy: %v", err)
	}
	engine.away = nil
	must(t, b.Clear(ctx))
	if left := files(); len(left) != 1 || filepath.Base(left[0]) != "note" {
		t.Errorf("in the table space's directory are left %s", left)
	}
	_, err = b.Restore(ctx, f, say)
	if !errors.As(err, new(Copied)) {
		t.Fatal(err)
	}
	// As if the locale was there now.
	tell(t, s.live, "UPDATE pg_database SET datcollate = '"+locale+"' WHERE datname = 'postgres'")
	must(t, sealWAL(ctx, s.live))
	f, err = b.Find(ctx, "")
	must(t, err)
	_, err = b.Restore(ctx, f, say)
	must(t, err)
	if left, err := patroni.InspectDataDir(b.data()); err != nil || !engine.last.Delta || !left.CleanShutdown || !left.Tablespaces {
		t.Errorf("the database is %+v, %v, copied as %+v", left, err, engine.last)
	}
	must(t, b.Clear(ctx))
}
