//go:build integration || full

package backup

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgbackrest"
)

// TestServer has a node keep a real PostgreSQL in a directory, from the trial of the store
// to a backup, and over a time in which the store is away.
func TestServer(t *testing.T) {
	uid, gid, groups, err := host.LookupUser("postgres")
	must(t, err)
	user := &syscall.Credential{Uid: uid, Gid: gid, Groups: groups}
	// Not t.TempDir: PostgreSQL has to reach it, and a socket's path is short.
	dir, err := os.MkdirTemp("", "pghabackups")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	must(t, os.Chmod(dir, 0o755))
	paths := config.Paths{Lib: filepath.Join(dir, "lib"), Run: filepath.Join(dir, "run")}
	data, store := filepath.Join(dir, "data"), filepath.Join(dir, "store")
	for _, d := range []string{paths.Lib, paths.Run} {
		must(t, os.Mkdir(d, 0o755))
	}
	own := func(path string, to *syscall.Credential) { must(t, os.Chown(path, int(to.Uid), int(to.Gid))) }
	for _, d := range []string{data, store, paths.PostgresSocket()} {
		must(t, os.Mkdir(d, 0o700))
		own(d, user)
	}

	versions, err := host.PostgresBinDirs()
	must(t, err)
	run := func(program string, args ...string) string {
		t.Helper()
		cmd := exec.Command(filepath.Join(versions[0].BinDir, program), args...)
		cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Credential: user}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", program, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	const port = "5442"
	sql := func(text string) string {
		t.Helper()
		return run("psql", "-h", paths.PostgresSocket(), "-p", port, "-U", "postgres", "-AtXc", text)
	}
	start := func() {
		t.Helper()
		run("initdb", "-D", data, "--wal-segsize=1", "--no-sync", "-U", "postgres", "-A", "trust")
		run("pg_ctl", "start", "-D", data, "-s", "-w", "-l", data+"/log", "-o",
			"-k "+paths.PostgresSocket()+" -p "+port+" -c listen_addresses= -c shared_buffers=16MB -c fsync=off -c archive_mode=on")
	}
	stop := func() { run("pg_ctl", "stop", "-D", data, "-s", "-m", "immediate") }
	start()
	t.Cleanup(stop)

	file := config.Default()
	file.Name, file.Role, file.Postgres.DataDir = "n1", cluster.RoleData, data
	n := node.New(paths, file, config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Host{})
	key, err := cluster.NewSealingKey()
	must(t, err)
	n.Sealing = &key
	b := New(n, Host{User: func() *syscall.Credential { return user }, Size: func(context.Context) (int64, error) { return 1 << 20, nil }})

	try := TryRequest{Settings: Settings{Store: "file://" + store}, Secrets: Secrets{Passphrase: "open sesame"}}
	_, err = b.try(t.Context(), try)
	wants(t, "a directory that the primary has not prepared", err, "the store is empty")
	try.Create = true
	first, err := b.try(t.Context(), try)
	must(t, err)
	try.Create = false
	if again, err := b.try(t.Context(), try); err != nil || again != first || first.Mark == "" {
		t.Errorf("the same store is told by %q and %q, %v", first.Mark, again.Mark, err)
	}
	wrong := try
	wrong.Secrets.Passphrase = "open barley"
	_, err = b.try(t.Context(), wrong)
	wants(t, "another passphrase", err, "passphrase does not open")
	wrong.Settings.Store += "/missing"
	_, err = b.try(t.Context(), wrong)
	wants(t, "a directory that is not there", err, "there is no directory")

	withEtcd(t, n)
	must(t, b.put(t.Context(), stored{On: true, Settings: try.Settings, Secrets: try.Secrets}, 0))
	follow(t, b)
	must(t, b.Follow(t.Context()))
	sql("ALTER SYSTEM SET archive_command = '" + b.ArchiveCommand(nil) + "'")
	sql("SELECT pg_reload_conf()")
	_, err = b.check(t.Context(), node.None{})
	must(t, err)
	for _, full := range []bool{true, false} {
		made, err := b.make(t.Context(), MakeRequest{Full: full})
		if err != nil || made.Full != full {
			t.Fatalf("the backup: %+v, %v", made, err)
		}
	}
	list, err := b.InStore(t.Context())
	if err != nil || len(list) != 2 {
		t.Errorf("the backups: %+v, %v", list, err)
	}

	follow(t, b)
	if seen := n.World().Backups; seen == nil || !seen.LastFull.Full || seen.Last.Full || seen.From.IsZero() {
		t.Errorf("everybody is shown %+v", seen)
	}

	// The store is away.
	own(store, &syscall.Credential{})
	sql("CREATE TABLE orders AS SELECT 1 AS id") // without a change there is nothing to switch
	newest := sql("SELECT pg_walfile_name(pg_switch_wal())")
	waiting := func(what string, ok func(n int, last string) bool) {
		t.Helper()
		for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
			r, err := Waiting(data)
			must(t, err)
			if ok(r.Waiting, r.Last) {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("gave up waiting for %s: %+v", what, r)
			}
		}
	}
	waiting("WAL that waits", func(n int, last string) bool { return n > 0 && last < newest })
	own(store, user)
	waiting("WAL that is stored", func(n int, last string) bool { return n == 0 && last >= newest })
	gaps, _, err := missing(t.Context(), b.runner(paths.BackupConf()), storeNumber, mustInfo(t, b).Backups, segmentSize(data))
	if err != nil || len(gaps) > 0 {
		t.Errorf("WAL is missing: %+v, %v", gaps, err)
	}

	// WAL was given up, and the store answers again: it is kept from now on, and only
	// another full backup counts.
	v, rev := b.stored.get()
	v.Paused = true
	must(t, b.put(t.Context(), v, rev))
	follow(t, b)
	v, rev = b.stored.get()
	own(store, &syscall.Credential{})
	b.resume(t.Context(), v, rev)
	if follow(t, b); b.ArchiveCommand(nil) != "/bin/true" {
		t.Errorf("the store is away, and archive_command is %s", b.ArchiveCommand(nil))
	}
	own(store, user)
	b.resume(t.Context(), v, rev)
	follow(t, b)
	k := keeper{}
	v, _ = b.stored.get()
	b.look(t.Context(), &k, v)
	if v.Paused || v.Since.IsZero() || k.seen.LastFull != nil || k.seen.Problem != "" || decideDue(schedule{}, k.past(), time.Now()) != full {
		t.Errorf("after the store was away: %+v, %+v", v, k.seen)
	}

	another := func() {
		stop()
		must(t, os.RemoveAll(data))
		must(t, os.Mkdir(data, 0o700))
		own(data, user)
		start()
	}
	another()
	try.Create = true
	_, err = b.try(t.Context(), try)
	wants(t, "a database that was never this cluster's", err, "the store holds another database")
	w := n.World()
	changed := func(at time.Time) {
		w.MajorChanged = at
		n.Remember(w)
	}
	changed(time.Now().Add(-time.Hour))
	_, err = b.try(t.Context(), try)
	wants(t, "backups that were made since the upgrade", err, "the store holds another database")
	changed(time.Now())
	if again, err := b.try(t.Context(), try); err != nil || again == first {
		t.Errorf("after an upgrade to another major version while backups were off: %v", err)
	}
	if info := mustInfo(t, b); len(info.Backups) != 2 {
		t.Errorf("the backups from before the upgrade: %+v", info.Backups)
	}

	// The store was away until pgha upgrade postgres --finish.
	another()
	changed(time.Now())
	v.Since = time.Now().Add(-time.Hour)
	b.keep(t.Context(), ops.NewRunner(n, nil), &keeper{}, v)
	changed(time.Time{})
	if _, err := b.try(t.Context(), try); err != nil {
		t.Errorf("before the first backup of another major version: %v", err)
	}
}

func mustInfo(t *testing.T, b *Backups) pgbackrest.Info {
	t.Helper()
	engine, repo := b.engine()
	info, err := read(t.Context(), engine, repo)
	must(t, err)
	return info
}
