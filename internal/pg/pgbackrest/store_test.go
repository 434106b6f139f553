//go:build full

package pgbackrest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
)

func TestRemoveUnexpiredBackup(t *testing.T) {
	env := newTestEnv(t)
	live, r := env.startArchivingServer(t, "live", Config{
		Repos: []Repo{{Number: 3, Store: Store{Kind: Directory, Path: filepath.Join(env.dir, "store")}, ID: "shop", RetentionDays: 14}},
		Port:  testPort, LockDir: filepath.Join(env.dir, "lock"), Processes: 2,
	})
	ctx := t.Context()
	must.Succeed(t, r.CreateStanza(ctx))
	for range 3 {
		must.Succeed(t, r.Backup(ctx, 3, true, nil))
		live.query(t, "CREATE TABLE orders AS SELECT 7 AS id")
		live.query(t, "DROP TABLE orders")
		must.Succeed(t, r.Check(ctx))
	}
	info, err := r.Info(ctx)
	must.Succeed(t, err)
	all := info.Backups
	for i, b := range all[:2] {
		must.Succeed(t, r.Remove(ctx, 3, b.Label))
		stored, err := r.Archive(ctx, 3, b.Archive)
		must.Succeed(t, err)
		oldest := all[i+1].From
		for s := range stored.Segments {
			if s.Number(wal.DefaultSegmentSize) < oldest.Number(wal.DefaultSegmentSize) {
				t.Errorf("without the backup %s there is still the WAL file %s", b.Label, s)
			}
		}
		if gaps := FindGaps(stored, all[i+1:], wal.DefaultSegmentSize); len(gaps) > 0 {
			t.Errorf("the other backups lack %+v", gaps)
		}
	}
	checkError(t, r.Remove(ctx, 3, all[2].Label), "the only full backup")
}

// A restored server replays all WAL or stops. A second, empty repository must not be mistaken for the end of the WAL.
func TestRecoveryDuringRepoOutage(t *testing.T) {
	env := newTestEnv(t)
	store := filepath.Join(env.dir, "store")
	config := Config{
		Repos: []Repo{{Number: 1, Store: Store{Kind: Directory, Path: store}, ID: "shop", RetentionDays: 1}},
		Port:  testPort, LockDir: filepath.Join(env.dir, "lock"), Processes: 2,
	}
	live, r := env.startArchivingServer(t, "live", config)
	ctx := t.Context()
	must.Succeed(t, r.CreateStanza(ctx))
	must.Succeed(t, r.Backup(ctx, 1, true, nil))
	live.query(t, "CREATE TABLE orders AS SELECT 7 AS id")
	must.Succeed(t, r.Check(ctx)) // wait until the change is archived
	config.DataDir, config.SocketDir = live.dataDir(), live.socketDir()
	config.Repos = append(config.Repos,
		Repo{Number: 2, Store: Store{Kind: Directory, Path: filepath.Join(env.dir, "other")}, ID: "shop", RetentionDays: 1})
	r = env.runner(t, "both.conf", config)
	must.Succeed(t, r.CreateStanza(ctx))

	next := server{env, "next"}
	must.Succeed(t, r.Restore(ctx, RestoreOptions{Repo: 1, Dir: next.dataDir()}, nil))
	// With this WAL present, recovery reaches consistency without the rest.
	info, err := r.Info(ctx)
	must.Succeed(t, err)
	for n := info.Backups[0].From.File; n <= info.Backups[0].To.File; n++ {
		file := wal.Segment{Timeline: 1, File: n}.String()
		must.Succeed(t, r.Get(ctx, 1, file, filepath.Join(next.dataDir(), "pg_wal", file)))
	}
	must.Succeed(t, os.Rename(store, store+".away"))
	get := RestoreCommand(r.Config, next.dataDir())
	cmd := exec.Command(filepath.Join(env.bin, "postgres"), "-D", next.dataDir(), "-k", env.dir,
		"-c", "restore_command="+retryingRestoreCommand(get+" --repo=1", get, "0"))
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Credential: env.user}
	log, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(log), "from archive: child process exited with exit code 255") {
		t.Fatalf("without the store the server ended with %v: %s", err, log)
	}
	checkError(t, ArchiveGetError(string(log)), "the repository is empty")

	timer := time.AfterFunc(3*time.Second, func() { _ = os.Rename(store+".away", store) }) // on error, the start fails
	defer timer.Stop()
	next.start(t)
	if got := next.query(t, "SELECT id::text FROM orders"); got != "7" {
		safety.WrongRestoredData.Errorf(t, "the restored table has %q", got)
	}
}
