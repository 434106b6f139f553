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
	"pgha/tests/kit/must"
)

// TestExternalRepoEndToEnd backs up a real PostgreSQL to a directory, from the first access through a repository outage.
func TestExternalRepoEndToEnd(t *testing.T) {
	uid, gid, groups, err := host.LookupUser("postgres")
	must.Succeed(t, err)
	user := &syscall.Credential{Uid: uid, Gid: gid, Groups: groups}
	// Not t.TempDir: PostgreSQL needs access, and socket paths must be short.
	dir, err := os.MkdirTemp("", "pghabackups")
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	must.Succeed(t, os.Chmod(dir, 0o755))
	paths := config.Paths{Lib: filepath.Join(dir, "lib"), Run: filepath.Join(dir, "run")}
	data, store := filepath.Join(dir, "data"), filepath.Join(dir, "store")
	for _, d := range []string{paths.Lib, paths.Run} {
		must.Succeed(t, os.Mkdir(d, 0o755))
	}
	chown := func(path string, to *syscall.Credential) { must.Succeed(t, os.Chown(path, int(to.Uid), int(to.Gid))) }
	for _, d := range []string{data, store, paths.PostgresSocket()} {
		must.Succeed(t, os.Mkdir(d, 0o700))
		chown(d, user)
	}

	versions, err := host.PostgresBinDirs()
	must.Succeed(t, err)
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
	n := node.New(paths, file, config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Deps{})
	key, err := cluster.NewSealingKey()
	must.Succeed(t, err)
	n.EncryptionKey = &key
	b := New(n,
		Deps{User: func() *syscall.Credential { return user }, DatabaseSize: func(context.Context) (int64, error) { return 1 << 20, nil }})

	req := ConnectRequest{Settings: Settings{Store: "file://" + store}, Secrets: Secrets{Passphrase: "open sesame"}}
	_, err = b.connectRepo(t.Context(), req)
	checkError(t, "a directory that the primary has not prepared", err, "the repository is empty")
	req.Create = true
	first, err := b.connectRepo(t.Context(), req)
	must.Succeed(t, err)
	req.Create = false
	if again, err := b.connectRepo(t.Context(), req); err != nil || again != first || first.Mark == "" {
		t.Errorf("the same store is told by %q and %q, %v", first.Mark, again.Mark, err)
	}
	wrong := req
	wrong.Secrets.Passphrase = "open barley"
	_, err = b.connectRepo(t.Context(), wrong)
	checkError(t, "another passphrase", err, "passphrase does not open")
	wrong.Settings.Store += "/missing"
	_, err = b.connectRepo(t.Context(), wrong)
	checkError(t, "a directory that is not there", err, "there is no directory")

	withEtcd(t, n)
	must.Succeed(t, b.putSettings(t.Context(), storedSettings{On: true, Settings: req.Settings, Secrets: req.Secrets}, 0))
	refresh(t, b)
	must.Succeed(t, b.Reconcile(t.Context()))
	sql("ALTER SYSTEM SET archive_command = '" + b.ArchiveCommand(nil) + "'")
	sql("SELECT pg_reload_conf()")
	_, err = b.checkArchiving(t.Context(), node.None{})
	must.Succeed(t, err)
	for _, full := range []bool{true, false} {
		backup, err := b.takeBackup(t.Context(), Request{Full: full})
		if err != nil || backup.Full != full {
			t.Fatalf("the backup: %+v, %v", backup, err)
		}
	}
	list, err := b.ListRepository(t.Context())
	if err != nil || len(list) != 2 {
		t.Errorf("the backups: %+v, %v", list, err)
	}

	refresh(t, b)
	if status := n.World().Backups; status == nil || !status.LastFull.Full || status.Last.Full || status.From.IsZero() {
		t.Errorf("everybody is shown %+v", status)
	}

	// The repository becomes inaccessible.
	chown(store, &syscall.Credential{})
	sql("CREATE TABLE orders AS SELECT 1 AS id") // without a change there is nothing to switch
	newest := sql("SELECT pg_walfile_name(pg_switch_wal())")
	awaitBacklog := func(description string, ok func(n int, last string) bool) {
		t.Helper()
		for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
			r, err := ArchiveBacklog(data)
			must.Succeed(t, err)
			if ok(r.Waiting, r.Last) {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("gave up waiting for %s: %+v", description, r)
			}
		}
	}
	awaitBacklog("WAL that waits", func(n int, last string) bool { return n > 0 && last < newest })
	chown(store, user)
	awaitBacklog("WAL that is stored", func(n int, last string) bool { return n == 0 && last >= newest })
	gaps, _, err := findGaps(t.Context(), b.runner(paths.BackupConf()), externalRepo, mustInfo(t, b).Backups, segmentSize(data))
	if err != nil || len(gaps) > 0 {
		t.Errorf("WAL is missing: %+v, %v", gaps, err)
	}

	// Paused archiving resumes when the repository returns. Only a new full backup counts afterwards.
	v, rev := b.settings.get()
	v.Paused = true
	must.Succeed(t, b.putSettings(t.Context(), v, rev))
	refresh(t, b)
	v, rev = b.settings.get()
	chown(store, &syscall.Credential{})
	b.tryResumeArchiving(t.Context(), v, rev)
	if refresh(t, b); b.ArchiveCommand(nil) != "/bin/true" {
		t.Errorf("the repository is away, and archive_command is %s", b.ArchiveCommand(nil))
	}
	chown(store, user)
	b.tryResumeArchiving(t.Context(), v, rev)
	refresh(t, b)
	rs := repoState{}
	v, _ = b.settings.get()
	b.scanRepo(t.Context(), &rs, v)
	if v.Paused || v.Since.IsZero() || rs.status.LastFull != nil || rs.status.Problem != "" ||
		decideDue(timetable{}, rs.history(), time.Now()) != kindFull {
		t.Errorf("after the store was away: %+v, %+v", v, rs.status)
	}

	recreateDatabase := func() {
		stop()
		must.Succeed(t, os.RemoveAll(data))
		must.Succeed(t, os.Mkdir(data, 0o700))
		chown(data, user)
		start()
	}
	recreateDatabase()
	req.Create = true
	_, err = b.connectRepo(t.Context(), req)
	checkError(t, "a database that was never this cluster's", err, "the repository holds another database")
	w := n.World()
	setMajorChanged := func(at time.Time) {
		w.MajorChangedAt = at
		n.SetWorld(w)
	}
	setMajorChanged(time.Now().Add(-time.Hour))
	_, err = b.connectRepo(t.Context(), req)
	checkError(t, "backups that were made since the upgrade", err, "the repository holds another database")
	setMajorChanged(time.Now())
	if again, err := b.connectRepo(t.Context(), req); err != nil || again == first {
		t.Errorf("after an upgrade to another major version while backups were off: %v", err)
	}
	if info := mustInfo(t, b); len(info.Backups) != 2 {
		t.Errorf("the backups from before the upgrade: %+v", info.Backups)
	}

	// The repository was unreachable until pgha upgrade postgres --finish.
	recreateDatabase()
	setMajorChanged(time.Now())
	v.Since = time.Now().Add(-time.Hour)
	b.scheduleRepo(t.Context(), ops.NewRunner(n, nil), &repoState{}, v)
	setMajorChanged(time.Time{})
	if _, err := b.connectRepo(t.Context(), req); err != nil {
		t.Errorf("before the first backup of another major version: %v", err)
	}
}

func mustInfo(t *testing.T, b *Manager) pgbackrest.Info {
	t.Helper()
	engine, repo := b.engine()
	info, err := readRepoInfo(t.Context(), engine, repo)
	must.Succeed(t, err)
	return info
}
