//go:build integration || full

package pgbackrest

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/wait"
)

// TestPointInTimeRecovery backs up a real PostgreSQL, restores it to before a DROP TABLE, and then damages the repository.
func TestPointInTimeRecovery(t *testing.T) {
	env := newTestEnv(t)
	// A server can archive only with a configuration for its own data directory.
	config := Config{
		Repos: []Repo{{Number: 1, Store: Store{Kind: Directory, Path: filepath.Join(env.dir, "store")},
			ID: "shop", Passphrase: "open sesame", RetentionDays: 1}},
		Port: testPort, LockDir: filepath.Join(env.dir, "lock"), Processes: 2,
	}
	live, r := env.startArchivingServer(t, "live", config)

	ctx := t.Context()
	checkError(t, r.Backup(ctx, 1, false, nil), "the repository is empty")
	must.Succeed(t, r.CreateStanza(ctx))
	must.Succeed(t, r.CreateStanza(ctx)) // idempotent
	must.Succeed(t, r.Check(ctx))

	const rows = "SELECT id::text FROM orders ORDER BY id"
	live.query(t, "CREATE TABLE orders (id int PRIMARY KEY)")
	live.query(t, "INSERT INTO orders SELECT generate_series(1, 100)")
	var progress []float64
	must.Succeed(t, r.Backup(ctx, 1, true, func(done float64) { progress = append(progress, done) }))
	if len(progress) < 100 || !slices.IsSorted(progress) || progress[len(progress)-1] != 1 {
		t.Errorf("progress of the backup: %v", progress)
	}
	initial, err := r.Info(ctx)
	must.Succeed(t, err)
	// pgBackRest records a backup's end in whole seconds, and the target must be later.
	wait.Until(t, "the second after the backup", func() bool { return time.Now().Unix() > initial.Backups[0].Stop.Unix() })
	live.query(t, "INSERT INTO orders SELECT generate_series(101, 200)")
	want := live.query(t, rows)
	before, err := time.Parse(time.RFC3339Nano,
		live.query(t, `SELECT to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')`))
	must.Succeed(t, err)
	live.query(t, "DROP TABLE orders")
	live.query(t, "CREATE TABLE invoices AS SELECT 1 AS id")
	must.Succeed(t, r.Backup(ctx, 1, false, nil))

	info, err := r.Info(ctx)
	must.Succeed(t, err)
	if len(info.Backups) != 2 || !info.Backups[0].Full || info.Backups[1].Full ||
		!slices.Equal(info.Backups[1].DependsOn, []string{info.Backups[0].Label}) || info.Running {
		t.Fatalf("backups: %+v", info)
	}

	// Attachments stay in the repository for the rest of the test: restore, verify and expire must ignore them.
	attached := checkAttachment(t, r, 1)
	env.write(t, "store/shop/"+attached, "damaged")
	if _, err := r.Attachment(ctx, 1, attached); !errors.Is(err, ErrDamaged) {
		t.Errorf("reading a damaged attachment: %v", err)
	}
	env.write(t, "store/shop/backup/main/"+info.Backups[0].Label+"/note", "legacy")
	if got, err := r.BackupFile(ctx, 1, info.Backups[0].Label, "note"); err != nil || string(got) != "legacy" {
		t.Errorf("a file in a backup's directory reads as %q, %v", got, err)
	}

	// A side instance does not archive.
	side := server{env, "past"}
	must.Succeed(t, r.Restore(ctx, RestoreOptions{Repo: 1, Dir: side.dataDir(), Backup: initial.Backups[0].Label}, nil))
	target := []string{"recovery_target_time=" + before.Format("2006-01-02 15:04:05.999999-07:00"), "recovery_target_action=promote"}
	side.start(t, target...)
	if got := side.query(t, rows); got != want {
		safety.WrongRestoredData.Errorf(t, "the restored table has these rows: %s", strings.ReplaceAll(got, "\n", " "))
	}
	if got := side.query(t, "SELECT current_setting('archive_mode')"); got != "off" {
		t.Errorf("archive_mode is %s on a server to look at", got)
	}
	checkError(t, r.Restore(ctx, RestoreOptions{Repo: 1, Dir: side.dataDir()}, nil), "PostgreSQL is running")

	// A permanent server starts a timeline, which is archived from its beginning.
	next := server{env, "next"}
	must.Succeed(t, r.Restore(ctx,
		RestoreOptions{Repo: 1, Dir: next.dataDir(), Backup: initial.Backups[0].Label, KeepArchiveMode: true}, nil))
	next.start(t, append(target, "archive_command=/bin/false")...)
	next.query(t, "INSERT INTO orders VALUES (201)")
	next.query(t, "SELECT pg_switch_wal()::text")
	config.DataDir, config.SocketDir = next.dataDir(), next.socketDir()
	r = env.runner(t, "next.conf", config)
	next.query(t, "ALTER SYSTEM SET archive_command = '"+PushCommand(r.Config)+"'")
	next.run(t, "pg_ctl", "stop", "-D", next.dataDir(), "-s")
	next.start(t)
	next.query(t, "SELECT pg_switch_wal()::text")
	archive := Archive{}
	wait.Until(t, "the new timeline in the store", func() bool {
		archive, err = r.Archive(ctx, 1, info.Backups[0].Archive)
		must.Succeed(t, err)
		for s := range archive.Segments {
			if s.Timeline == 2 {
				return true
			}
		}
		return false
	})
	if fork := archive.Forks[2]; fork.Parent != 1 || fork.LSN == 0 {
		t.Errorf("timeline 2 has left %+v", fork)
	}
	if gaps := FindGaps(archive, info.Backups, wal.DefaultSegmentSize); len(gaps) > 0 {
		t.Errorf("gaps in a whole archive: %+v", gaps)
	}
	must.Succeed(t, r.Verify(ctx, 1))
	checkError(t, r.Remove(ctx, 1, info.Backups[0].Label), "the only full backup")

	checkDamageDetection(t, env, r, info.Backups)
	config.Repos[0].Passphrase = "open barley"
	r = env.runner(t, "wrong.conf", config)
	checkError(t, r.Check(ctx), "passphrase")
	info, err = r.Info(ctx)
	must.Succeed(t, err)
	checkError(t, info.Repos[0].Problem, "passphrase")
}

// checkAttachment stores, replaces, lists and reads an attachment, and returns its path.
func checkAttachment(t *testing.T, r Runner, repo int) string {
	t.Helper()
	ctx, note := t.Context(), bytes.Repeat([]byte{0, 1, 2, '\n'}, 1<<17)
	must.Succeed(t, r.Attach(ctx, "pgha.note", []byte("older")))
	must.Succeed(t, r.Attach(ctx, "pgha.note", note))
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

// checkDamageDetection deletes an archived segment, which verify does not notice, and then restores half of it.
func checkDamageDetection(t *testing.T, env *testEnv, r Runner, backups []Backup) {
	t.Helper()
	lost := backups[0].To
	stored, err := filepath.Glob(filepath.Join(env.dir, "store/shop/archive/main/*/*", lost.String()+"-*"))
	must.Succeed(t, err)
	if len(stored) != 1 {
		t.Fatalf("%s is stored as %v", lost, stored)
	}
	content, err := os.ReadFile(stored[0])
	must.Succeed(t, err)
	must.Succeed(t, os.Remove(stored[0]))
	must.Succeed(t, r.Verify(t.Context(), 1))
	archive, err := r.Archive(t.Context(), 1, backups[0].Archive)
	must.Succeed(t, err)
	if gaps := FindGaps(archive, backups, wal.DefaultSegmentSize); len(gaps) != 1 || gaps[0].First != lost || gaps[0].Last != lost {
		t.Errorf("gaps without %s: %+v", lost, gaps)
	}
	env.write(t, strings.TrimPrefix(stored[0], env.dir), string(content[:len(content)/2]))
	env.write(t, "store/shop/backup/main/"+backups[0].Label+"/bundle/1", strings.Repeat("damaged", 1<<19))
	err = r.Verify(t.Context(), 1)
	checkError(t, err, "damaged")
	want := Evidence{{Cause: DamagedWAL, Repo: 1, Archive: backups[0].Archive, WAL: lost.String()}, SuspectFiles(backups[0])}
	if got := EvidenceIn(err).Merge(nil); !slices.Equal(got, want) {
		t.Errorf("the verification has found %+v, want %+v", got, want)
	}
	err = r.Get(t.Context(), 1, lost.String(), filepath.Join(env.dir, "store/fetched"))
	if got := EvidenceIn(err); !slices.Contains(got, want[0]) {
		t.Errorf("the fetch has found %+v: %#v", got, err)
	}
	must.Succeed(t, r.StoreEvidence(t.Context(), want[:1].Dated(backups[0].Stop)))
	must.Succeed(t, r.StoreEvidence(t.Context(), want[1:].Dated(backups[0].Stop)))
	if archive, err = r.Archive(t.Context(), 1, backups[0].Archive); err != nil || !archive.LostEvidence.IsZero() {
		t.Errorf("intact evidence is lost since %s: %v", archive.LostEvidence, err)
	}
	env.write(t, "store/shop/archive/main/"+backups[0].Archive+"/"+evidencePrefix+"00", "damaged")
	archive, err = r.Archive(t.Context(), 1, backups[0].Archive)
	if err != nil || archive.LostEvidence.IsZero() || !slices.Equal(archive.Evidence, want.Dated(backups[0].Stop)) {
		t.Errorf("the repository has the evidence %+v: %v", archive.Evidence, err)
	}
	outline, err := r.ArchiveOutline(t.Context(), 1, backups[0].Archive)
	if err != nil || len(outline.Segments) > 0 || !slices.Equal(outline.Evidence, archive.Evidence) ||
		!maps.Equal(outline.Forks, archive.Forks) {
		t.Errorf("the outline of the archive is %+v: %v", outline, err)
	}
}
