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

	"pgha/tests/safety"
)

// TestRemove makes room in a store whose backups are all young.
func TestRemove(t *testing.T) {
	site := newSite(t)
	live, r := site.archiving(t, "live", Config{
		Repos: []Repo{{Number: 3, Store: Store{Kind: Directory, Path: filepath.Join(site.dir, "store")}, ID: "shop", KeepDays: 14}},
		Port:  testPort, LockDir: filepath.Join(site.dir, "lock"), Processes: 2,
	})
	ctx := t.Context()
	must(t, r.Create(ctx))
	for range 3 {
		must(t, r.Backup(ctx, 3, true, nil))
		live.ask(t, "CREATE TABLE orders AS SELECT 7 AS id")
		live.ask(t, "DROP TABLE orders")
		must(t, r.Check(ctx))
	}
	info, err := r.Info(ctx)
	must(t, err)
	all := info.Backups
	for i, b := range all[:2] {
		must(t, r.Remove(ctx, 3, b.Label))
		stored, err := r.Archive(ctx, 3, b.Archive)
		must(t, err)
		oldest := all[i+1].From
		for s := range stored.Segments {
			if s.number(DefaultSegmentSize) < oldest.number(DefaultSegmentSize) {
				t.Errorf("without the backup %s there is still the WAL file %s", b.Label, s)
			}
		}
		if gaps := Gaps(stored, all[i+1:], DefaultSegmentSize); len(gaps) > 0 {
			t.Errorf("the other backups lack %+v", gaps)
		}
	}
	refused(t, r.Remove(ctx, 3, all[2].Label), "the only full backup")
}

// TestStoreAway: a server that is restored gets all of the WAL, or stops. Another repository
// that answers, and has none, is not the end of it.
func TestStoreAway(t *testing.T) {
	site := newSite(t)
	store := filepath.Join(site.dir, "store")
	config := Config{
		Repos: []Repo{{Number: 1, Store: Store{Kind: Directory, Path: store}, ID: "shop", KeepDays: 1}},
		Port:  testPort, LockDir: filepath.Join(site.dir, "lock"), Processes: 2,
	}
	live, r := site.archiving(t, "live", config)
	ctx := t.Context()
	must(t, r.Create(ctx))
	must(t, r.Backup(ctx, 1, true, nil))
	live.ask(t, "CREATE TABLE orders AS SELECT 7 AS id")
	must(t, r.Check(ctx)) // it is in the store
	config.DataDir, config.SocketDir = live.data(), live.socket()
	config.Repos = append(config.Repos, Repo{Number: 2, Store: Store{Kind: Directory, Path: filepath.Join(site.dir, "other")}, ID: "shop", KeepDays: 1})
	r = site.runner(t, "both.conf", config)
	must(t, r.Create(ctx))

	next := server{site, "next"}
	must(t, r.Restore(ctx, Restore{Repo: 1, Dir: next.data()}, nil))
	// With this WAL at hand a recovery seems to be whole without the rest.
	info, err := r.Info(ctx)
	must(t, err)
	for n := info.Backups[0].From.File; n <= info.Backups[0].To.File; n++ {
		file := Segment{Timeline: 1, File: n}.String()
		must(t, r.Get(ctx, 1, file, filepath.Join(next.data(), "pg_wal", file)))
	}
	must(t, os.Rename(store, store+".away"))
	get := GetCommand(r.Config, next.data())
	cmd := exec.Command(filepath.Join(site.bin, "postgres"), "-D", next.data(), "-k", site.dir, "-c", "restore_command="+insist(get+" --repo=1", get, "0"))
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Credential: site.user}
	log, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(log), "from archive: child process exited with exit code 255") {
		t.Fatalf("without the store the server ended with %v: %s", err, log)
	}
	refused(t, WhyNoWAL(string(log)), "the store is empty")

	back := time.AfterFunc(3*time.Second, func() { _ = os.Rename(store+".away", store) }) // the server tells
	defer back.Stop()
	next.start(t)
	if got := next.ask(t, "SELECT id::text FROM orders"); got != "7" {
		safety.WrongRestoredData.Errorf(t, "the restored table has %q", got)
	}
}
