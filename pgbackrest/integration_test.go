//go:build integration || full

package pgbackrest

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/tests/safety"
)

// TestRestoreToATime makes backups of a real PostgreSQL with the real pgBackRest, and goes
// back to before an accident; then it damages the store.
func TestRestoreToATime(t *testing.T) {
	site := newSite(t)
	// Each data directory has a configuration of its own: a server archives with no other.
	config := Config{
		Repos: []Repo{{Number: 1, Store: Store{Kind: Directory, Path: filepath.Join(site.dir, "store")}, ID: "shop", Passphrase: "open sesame", KeepDays: 1}},
		Port:  testPort, LockDir: filepath.Join(site.dir, "lock"), Processes: 2,
	}
	live, r := site.archiving(t, "live", config)

	ctx := t.Context()
	refused(t, r.Backup(ctx, 1, false, nil), "the store is empty")
	must(t, r.Create(ctx))
	must(t, r.Create(ctx)) // can be repeated
	must(t, r.Check(ctx))

	const rows = "SELECT id::text FROM orders ORDER BY id"
	live.ask(t, "CREATE TABLE orders (id int PRIMARY KEY)")
	live.ask(t, "INSERT INTO orders SELECT generate_series(1, 100)")
	var heard []float64
	must(t, r.Backup(ctx, 1, true, func(done float64) { heard = append(heard, done) }))
	if len(heard) < 100 || !slices.IsSorted(heard) || heard[len(heard)-1] != 1 {
		t.Errorf("progress of the backup: %v", heard)
	}
	made, err := r.Info(ctx)
	must(t, err)
	// pgBackRest knows when a backup has ended to the second, and restores to later ones.
	waitFor(t, "the second after the backup", func() bool { return time.Now().Unix() > made.Backups[0].Stop.Unix() })
	live.ask(t, "INSERT INTO orders SELECT generate_series(101, 200)")
	want := live.ask(t, rows)
	before, err := time.Parse(time.RFC3339Nano, live.ask(t, `SELECT to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')`))
	must(t, err)
	live.ask(t, "DROP TABLE orders")
	live.ask(t, "CREATE TABLE invoices AS SELECT 1 AS id")
	must(t, r.Backup(ctx, 1, false, nil))

	info, err := r.Info(ctx)
	must(t, err)
	if len(info.Backups) != 2 || !info.Backups[0].Full || info.Backups[1].Full || !slices.Equal(info.Backups[1].Needs, []string{info.Backups[0].Label}) || info.Running {
		t.Fatalf("backups: %+v", info)
	}

	// What is kept beside a backup disturbs nobody, and goes with it.
	note := bytes.Repeat([]byte{0, 1, 2, '\n'}, 1<<18)
	for _, b := range info.Backups {
		must(t, r.Attach(ctx, 1, b.Label, "note", []byte("older")))
		must(t, r.Attach(ctx, 1, b.Label, "note", note))
		got, err := r.Attached(ctx, 1, b.Label, "note")
		must(t, err)
		if !bytes.Equal(got, note) {
			t.Errorf("%d bytes beside a backup came back as %d others", len(note), len(got))
		}
	}
	if _, err := r.Attached(ctx, 1, info.Backups[0].Label, "no"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("what is not there was read: %v", err)
	}

	// A server to look at, which archives nothing.
	past := server{site, "past"}
	must(t, r.Restore(ctx, Restore{Repo: 1, Dir: past.data(), Time: before}, nil))
	past.start(t)
	if got := past.ask(t, rows); got != want {
		safety.WrongRestoredData.Errorf(t, "the restored table has these rows: %s", strings.ReplaceAll(got, "\n", " "))
	}
	if got := past.ask(t, "SELECT current_setting('archive_mode')"); got != "off" {
		t.Errorf("archive_mode is %s on a server to look at", got)
	}
	refused(t, r.Restore(ctx, Restore{Repo: 1, Dir: past.data()}, nil), "PostgreSQL runs")
	refused(t, r.Restore(ctx, Restore{Repo: 1, Dir: filepath.Join(site.dir, "no"), Time: time.Unix(1e9, 0)}, nil), "before that time there is no backup")

	// One that stays begins a timeline, which is archived from its first moment on.
	next := server{site, "next"}
	must(t, r.Restore(ctx, Restore{Repo: 1, Dir: next.data(), Time: before, Archives: true}, nil))
	next.start(t, "archive_command=/bin/false")
	next.ask(t, "INSERT INTO orders VALUES (201)")
	next.ask(t, "SELECT pg_switch_wal()::text")
	config.DataDir, config.SocketDir = next.data(), next.socket()
	r = site.runner(t, "next.conf", config)
	next.ask(t, "ALTER SYSTEM SET archive_command = '"+PushCommand(r.Config)+"'")
	next.run(t, "pg_ctl", "stop", "-D", next.data(), "-s")
	next.start(t)
	next.ask(t, "SELECT pg_switch_wal()::text")
	archive := Archive{}
	waitFor(t, "the new timeline in the store", func() bool {
		archive, err = r.Archive(ctx, 1, info.Backups[0].Archive)
		must(t, err)
		for s := range archive.Segments {
			if s.Timeline == 2 {
				return true
			}
		}
		return false
	})
	if fork := archive.Forks[2]; fork.Parent != 1 || fork.At == 0 {
		t.Errorf("timeline 2 has left %+v", fork)
	}
	if gaps := Gaps(archive, info.Backups, DefaultSegmentSize); len(gaps) > 0 {
		t.Errorf("gaps in a whole archive: %+v", gaps)
	}
	must(t, r.Verify(ctx, 1))
	must(t, r.Expire(ctx, 1))
	refused(t, r.Remove(ctx, 1, info.Backups[0].Label), "the only full backup")

	damage(t, site, r, info.Backups)
	config.Repos[0].Passphrase = "open barley"
	r = site.runner(t, "wrong.conf", config)
	refused(t, r.Check(ctx), "passphrase")
	info, err = r.Info(ctx)
	must(t, err)
	refused(t, info.Repos[0].Problem, "passphrase")
}

// damage takes a WAL file out of the store, with which pgBackRest is content, and then
// puts half of it back.
func damage(t *testing.T, site *site, r Runner, backups []Backup) {
	t.Helper()
	lost := backups[0].To
	stored, err := filepath.Glob(filepath.Join(site.dir, "store/shop/archive/main/*/*", lost.String()+"-*"))
	must(t, err)
	if len(stored) != 1 {
		t.Fatalf("%s is stored as %v", lost, stored)
	}
	kept, err := os.ReadFile(stored[0])
	must(t, err)
	must(t, os.Remove(stored[0]))
	must(t, r.Verify(t.Context(), 1))
	archive, err := r.Archive(t.Context(), 1, backups[0].Archive)
	must(t, err)
	if gaps := Gaps(archive, backups, DefaultSegmentSize); len(gaps) != 1 || gaps[0].First != lost || gaps[0].Last != lost {
		t.Errorf("gaps without %s: %+v", lost, gaps)
	}
	site.write(t, strings.TrimPrefix(stored[0], site.dir), string(kept[:len(kept)/2]))
	refused(t, r.Verify(t.Context(), 1), "damaged")
}
