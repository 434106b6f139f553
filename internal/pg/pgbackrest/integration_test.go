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

	// Attachments stay in the repository for the rest of the test: restore, verify and expire must ignore them.
	attached := checkAttachment(t, r, 1)
	site.write(t, "store/shop/"+attached, "damaged")
	if _, err := r.Attachment(ctx, 1, attached); !errors.Is(err, ErrDamaged) {
		t.Errorf("reading a damaged attachment: %v", err)
	}
	site.write(t, "store/shop/backup/main/"+info.Backups[0].Label+"/note", "legacy")
	if got, err := r.BackupFile(ctx, 1, info.Backups[0].Label, "note"); err != nil || string(got) != "legacy" {
		t.Errorf("a file in a backup's directory reads as %q, %v", got, err)
	}

	// A server to look at, which archives nothing.
	past := server{site, "past"}
	must(t, r.Restore(ctx, Restore{Repo: 1, Dir: past.data(), Backup: made.Backups[0].Label}, nil))
	target := []string{"recovery_target_time=" + before.Format("2006-01-02 15:04:05.999999-07:00"), "recovery_target_action=promote"}
	past.start(t, target...)
	if got := past.ask(t, rows); got != want {
		safety.WrongRestoredData.Errorf(t, "the restored table has these rows: %s", strings.ReplaceAll(got, "\n", " "))
	}
	if got := past.ask(t, "SELECT current_setting('archive_mode')"); got != "off" {
		t.Errorf("archive_mode is %s on a server to look at", got)
	}
	refused(t, r.Restore(ctx, Restore{Repo: 1, Dir: past.data()}, nil), "PostgreSQL runs")

	// One that stays begins a timeline, which is archived from its first moment on.
	next := server{site, "next"}
	must(t, r.Restore(ctx, Restore{Repo: 1, Dir: next.data(), Backup: made.Backups[0].Label, Archives: true}, nil))
	next.start(t, append(target, "archive_command=/bin/false")...)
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
	refused(t, r.Remove(ctx, 1, info.Backups[0].Label), "the only full backup")

	damage(t, site, r, info.Backups)
	config.Repos[0].Passphrase = "open barley"
	r = site.runner(t, "wrong.conf", config)
	refused(t, r.Check(ctx), "passphrase")
	info, err = r.Info(ctx)
	must(t, err)
	refused(t, info.Repos[0].Problem, "passphrase")
}

// checkAttachment stores, replaces, lists and reads an attachment, and returns its path.
func checkAttachment(t *testing.T, r Runner, repo int) string {
	t.Helper()
	ctx, note := t.Context(), bytes.Repeat([]byte{0, 1, 2, '\n'}, 1<<17)
	must(t, r.Attach(ctx, "pgha.note", []byte("older")))
	must(t, r.Attach(ctx, "pgha.note", note))
	if r.Attach(ctx, "00000002.history", note) == nil {
		t.Error("an attachment can replace a history file")
	}
	files, err := r.Attachments(ctx, repo)
	if err != nil || len(files) != 1 {
		t.Fatalf("repository %d has the attachments %v, %v", repo, files, err)
	}
	if got, err := r.Attachment(ctx, repo, files[0]); err != nil || !bytes.Equal(got, note) {
		t.Errorf("repository %d: stored %d bytes and read %d, %v", repo, len(note), len(got), err)
	}
	if _, err := r.Attachment(ctx, repo, files[0]+"2"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("repository %d: reading a missing attachment: %v", repo, err)
	}
	return files[0]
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
