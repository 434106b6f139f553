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

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/archiving"
	"pgha/internal/ops/backup/enable"
	"pgha/internal/ops/backup/inventory"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/backup/take"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
	"pgha/tests/kit/errtest"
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
	paths := config.Paths{Etc: dir, Lib: filepath.Join(dir, "lib"), Run: filepath.Join(dir, "run")}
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

	req := enable.ConnectRequest{Settings: settings.Settings{Store: "file://" + store},
		Secrets: settings.Secrets{Passphrase: "open sesame"}}
	_, err = b.enabler.ConnectRepo(t.Context(), req)
	errtest.Check(t, "a directory that the primary has not prepared", err, "the repository is empty")
	req.Create = true
	first, err := b.enabler.ConnectRepo(t.Context(), req)
	must.Succeed(t, err)
	req.Create = false
	if again, err := b.enabler.ConnectRepo(t.Context(), req); err != nil || again != first || first.Mark == "" {
		t.Errorf("the same store is told by %q and %q, %v", first.Mark, again.Mark, err)
	}
	wrong := req
	wrong.Secrets.Passphrase = "open barley"
	_, err = b.enabler.ConnectRepo(t.Context(), wrong)
	errtest.Check(t, "another passphrase", err, "passphrase does not open")
	wrong.Settings.Store += "/missing"
	_, err = b.enabler.ConnectRepo(t.Context(), wrong)
	errtest.Check(t, "a directory that is not there", err, "there is no directory")

	backuptest.WithEtcd(t, n)
	must.Succeed(t, b.settings.Put(t.Context(), settings.Stored{On: true, Settings: req.Settings, Secrets: req.Secrets}, 0))
	refresh(t, b)
	must.Succeed(t, b.Reconcile(t.Context()))
	sql("ALTER SYSTEM SET archive_command = '" + b.settings.ArchiveCommand(nil) + "'")
	sql("SELECT pg_reload_conf()")
	_, err = b.enabler.CheckArchiving(t.Context(), node.None{})
	must.Succeed(t, err)
	for _, full := range []bool{true, false} {
		backup, err := b.taker.TakeBackup(t.Context(), take.Request{Full: full})
		if err != nil || backup.Full != full {
			t.Fatalf("the backup: %+v, %v", backup, err)
		}
	}
	list, err := b.inventory.ListRepository(t.Context())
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
			r, err := archiving.Backlog(data)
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
	gaps, _, err := inventory.FindGaps(t.Context(), b.repos.Runner(paths.BackupConf()), repository.External, mustInfo(t, b).Backups,
		archiving.SegmentSize(data))
	if err != nil || len(gaps) > 0 {
		t.Errorf("WAL is missing: %+v, %v", gaps, err)
	}

	// Paused archiving resumes when the repository returns. Only a new full backup counts afterwards.
	v, rev := b.settings.Get()
	v.Paused = true
	must.Succeed(t, b.settings.Put(t.Context(), v, rev))
	refresh(t, b)
	v, rev = b.settings.Get()
	chown(store, &syscall.Credential{})
	b.diskGuard.TryResumeArchiving(t.Context(), v, rev)
	if refresh(t, b); b.settings.ArchiveCommand(nil) != "/bin/true" {
		t.Errorf("the repository is away, and archive_command is %s", b.settings.ArchiveCommand(nil))
	}
	chown(store, user)
	b.diskGuard.TryResumeArchiving(t.Context(), v, rev)
	refresh(t, b)
	var requests []api.BackupRequest
	record := func(_ context.Context, _ *node.Node, _ *ops.Run, req api.BackupRequest) (api.BackupResult, error) {
		requests = append(requests, req)
		return api.BackupResult{}, nil
	}
	must.Succeed(t, b.scheduler.Job(ops.NewRunner(n, nil, ops.Implement(api.OpBackupNow, 0, nil, record))).Run(t.Context()))
	refresh(t, b)
	v, _ = b.settings.Get()
	if status := n.World().Backups; v.Paused || v.Since.IsZero() || status.LastFull != nil || status.Problem != "" {
		t.Errorf("after the store was away: %+v, %+v", v, status)
	}
	if len(requests) != 1 || !requests[0].Full {
		t.Errorf("after the store was away, the scheduler requests %+v, want one full backup", requests)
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
	_, err = b.enabler.ConnectRepo(t.Context(), req)
	errtest.Check(t, "a database that was never this cluster's", err, "the repository holds another database")
	w := n.World()
	setMajorChanged := func(at time.Time) {
		w.MajorChangedAt = at
		n.SetWorld(w)
	}
	setMajorChanged(time.Now().Add(-time.Hour))
	_, err = b.enabler.ConnectRepo(t.Context(), req)
	errtest.Check(t, "backups that were made since the upgrade", err, "the repository holds another database")
	setMajorChanged(time.Now())
	if again, err := b.enabler.ConnectRepo(t.Context(), req); err != nil || again == first {
		t.Errorf("after an upgrade to another major version while backups were off: %v", err)
	}
	if info := mustInfo(t, b); len(info.Backups) != 2 {
		t.Errorf("the backups from before the upgrade: %+v", info.Backups)
	}

	// The repository was unreachable until pgha upgrade postgres --finish.
	recreateDatabase()
	setMajorChanged(time.Now())
	v.Since = time.Now().Add(-time.Hour)
	b.settings.Set(v)
	must.Succeed(t, b.scheduler.Job(ops.NewRunner(n, nil)).Run(t.Context()))
	setMajorChanged(time.Time{})
	if _, err := b.enabler.ConnectRepo(t.Context(), req); err != nil {
		t.Errorf("before the first backup of another major version: %v", err)
	}
}

func mustInfo(t *testing.T, b *Manager) pgbackrest.Info {
	t.Helper()
	engine, repo := b.repos.Engine()
	info, err := repository.ReadInfo(t.Context(), engine, repo)
	must.Succeed(t, err)
	return info
}
