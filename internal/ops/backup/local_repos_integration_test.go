//go:build integration || full

package backup

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/host"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/backup/take"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
	"pgha/tests/kit/errtest"
	"pgha/tests/kit/must"
)

// TestMain lets the test binary act as pgBackRest's SSH replacement.
func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == "backup-channel" {
		req, err := pgbackrest.ParseRemoteRequest(os.Args[3:])
		if err == nil {
			err = api.PassBackup(context.Background(), os.Args[2], req, os.Stdin, os.Stdout)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// A real PostgreSQL archives to two nodes over the daemons' channel. One node becomes unreachable and is backfilled on its return.
func TestLocalReposBackfillAfterOutage(t *testing.T) {
	uid, gid, groups, err := host.LookupUser("postgres")
	must.Succeed(t, err)
	user := &syscall.Credential{Uid: uid, Gid: gid, Groups: groups}
	dir, err := os.MkdirTemp("", "pghadisks") // PostgreSQL has to reach it
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	must.Succeed(t, os.Chmod(dir, 0o755))
	self, err := os.ReadFile("/proc/self/exe")
	must.Succeed(t, err)
	program := filepath.Join(dir, "pgha")
	must.Succeed(t, os.WriteFile(program, self, 0o755))

	key, err := cluster.NewSealingKey()
	must.Succeed(t, err)
	v := settings.Stored{On: true, Disks: [settings.LocalRepoCount]string{"n1", "n2"}, Since: time.Now().Add(-time.Minute)}
	members := []cluster.Member{{Name: "n1", Role: cluster.RoleData, Addr: netip.MustParseAddr("127.0.0.1")},
		{Name: "n2", Role: cluster.RoleData, Addr: netip.MustParseAddr("127.0.0.1")}}
	newNode := func(name string) *Manager {
		paths := config.Paths{Etc: filepath.Join(dir, name), Lib: filepath.Join(dir, name), Run: filepath.Join(dir, name+"-run")}
		must.Succeed(t, os.Mkdir(paths.Lib, 0o755))
		must.Succeed(t, os.Mkdir(paths.Run, 0o755))
		for _, d := range []string{filepath.Join(dir, name, "data"), paths.PostgresSocket()} {
			must.Succeed(t, os.Mkdir(d, 0o700))
			must.Succeed(t, os.Chown(d, int(uid), int(gid)))
		}
		file := config.Default()
		file.Name, file.Role, file.Postgres.DataDir = name, cluster.RoleData, filepath.Join(dir, name, "data")
		n := node.New(paths, file, config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Deps{})
		n.EncryptionKey = &key
		n.SetWorld(node.World{Members: members})
		b := New(n, Deps{User: func() *syscall.Credential { return user }, Executable: program,
			DatabaseSize: func(context.Context) (int64, error) { return 1 << 20, nil }})
		b.settings.Set(v)
		_, err := b.repos.WriteConfig(paths.BackupConf(), v, nil)
		must.Succeed(t, err)
		return b
	}
	b, other := newNode("n1"), newNode("n2")
	connect(t, b, other)
	connect(t, other, b)

	versions, err := host.PostgresBinDirs()
	must.Succeed(t, err)
	data, socket := b.n.Config.Postgres.DataDir, b.n.Paths.PostgresSocket()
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
	sql := func(text string) string {
		t.Helper()
		return run("psql", "-h", socket, "-p", fmt.Sprint(b.n.Config.Ports.Postgres), "-U", "postgres", "-AtXc", text)
	}
	run("initdb", "-D", data, "--wal-segsize=1", "--no-sync", "-U", "postgres", "-A", "trust")
	run("pg_ctl", "start", "-D", data, "-s", "-w", "-l", data+"/log",
		"-o", fmt.Sprintf("-k %s -p %d -c listen_addresses= -c shared_buffers=16MB -c fsync=off -c archive_mode=on -c archive_command='%s'",
			socket, b.n.Config.Ports.Postgres, pgbackrest.PushCommand(b.n.Paths.BackupConf())))
	t.Cleanup(func() { run("pg_ctl", "stop", "-D", data, "-s", "-m", "immediate") })

	// Peers are not polled here, so a report must stay fresh for the rest of the test.
	markReachable := func(to *Manager, name string) {
		to.n.Peers.RecordReports(map[string]api.Report{name: {At: time.Now().Add(time.Hour)}})
	}
	markReachable(b, "n2")
	markReachable(other, "n1")
	_, err = b.enabler.CheckArchiving(t.Context(), node.None{})
	must.Succeed(t, err)
	if _, err := b.taker.TakeBackup(t.Context(), take.Request{Full: true}); err != nil {
		t.Fatal(err)
	}
	info := mustInfo(t, b)
	if len(info.Backups) != 1 || info.Backups[0].Repo != 1 {
		t.Fatalf("the backups: %+v", info)
	}
	archiveOf := func(repo int) pgbackrest.Archive {
		a, err := b.repos.Runner(b.n.Paths.BackupConf()).Archive(t.Context(), repo, info.Backups[0].Archive)
		must.Succeed(t, err)
		return a
	}
	if first, second := archiveOf(1), archiveOf(2); len(first.Segments) == 0 || len(first.Segments) != len(second.Segments) {
		t.Errorf("%d WAL files are on the first disk, %d on the second", len(first.Segments), len(second.Segments))
	}
	// The other node backs up the primary's files.
	file := other.n.Paths.BackupConf() + ".make"
	_, err = other.repos.WriteConfig(file, v, func(c *pgbackrest.Config) {
		c.Repos, c.Primary = c.Repos[1:], &pgbackrest.Primary{Host: "n1", DataDir: data, CopyFiles: true}
	})
	must.Succeed(t, err)
	must.Succeed(t, other.repos.Runner(file).Backup(t.Context(), 2, true, nil))

	// The node becomes unreachable, and later receives the WAL that it missed.
	b.repos.StartedAt = time.Now().Add(-time.Hour)
	b.n.Peers.RecordReports(map[string]api.Report{"n2": {At: time.Now().Add(-2 * repository.PeerSilenceTimeout)}})
	must.Succeed(t, b.local.Reconcile(t.Context(), v, 0))
	must.Succeed(t, b.Reconcile(t.Context()))
	sql("CREATE TABLE orders AS SELECT 1 AS id")
	missed, err := wal.ParseSegment(sql("SELECT pg_walfile_name(pg_switch_wal())"))
	must.Succeed(t, err)
	for deadline := time.Now().Add(2 * time.Minute); archiveOf(1).Segments[missed].IsZero(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("WAL waits for a node that is away")
		}
	}
	markReachable(b, "n2")
	must.Succeed(t, b.local.Reconcile(t.Context(), v, 0))
	if archiveOf(2).Segments[missed].IsZero() {
		t.Errorf("%s is not on the disk that was away", missed)
	}

	// The primary's own disk is low. Its repository stays readable, and catches up when it has room.
	b.repos.TrackRoom(v, diskuse.Space{Free: backuptest.GB, Total: 10 * backuptest.GB}, true)
	must.Succeed(t, b.Reconcile(t.Context()))
	sql("INSERT INTO orders VALUES (2)")
	bypassed, err := wal.ParseSegment(sql("SELECT pg_walfile_name(pg_switch_wal())"))
	must.Succeed(t, err)
	must.Succeed(t, b.repos.Runner(b.n.Paths.BackupConf()).Check(t.Context()))
	if !archiveOf(1).Segments[bypassed].IsZero() || archiveOf(2).Segments[bypassed].IsZero() || len(mustInfo(t, b).Backups) != 1 {
		t.Errorf("%s is not on the second disk alone, or the first has lost its backup", bypassed)
	}
	b.repos.Room.Record("n1", diskuse.Roomy, time.Now().Add(repository.RoomDelay))
	must.Succeed(t, b.local.Reconcile(t.Context(), v, 0))
	if archiveOf(1).Segments[bypassed].IsZero() {
		t.Errorf("%s is not on the disk that has room again", bypassed)
	}

	// After a major upgrade during the outage, the former version's WAL is not copied.
	stored, err := filepath.Glob(filepath.Join(repository.LocalDir(other.n), "ID/archive/main/*/*", missed.String()+"-*"))
	must.Succeed(t, err)
	must.Succeed(t, os.Remove(stored[0]))
	for want, changed := range []time.Time{time.Now().Add(time.Minute), {}} {
		b.n.SetWorld(node.World{Members: members, MajorChangedAt: changed})
		if copied, err := b.local.BackfillWAL(t.Context(), v, 2); err != nil || copied != want {
			t.Errorf("the major version has changed at %s: %d files were brought, want %d; %v", changed, copied, want, err)
		}
	}

	// With backups off, both disks can still be read, and the other node accepts no WAL.
	v.On = false
	b.settings.Set(v)
	other.settings.Set(v)
	if info, err := b.repos.FormerRepositories()[0].Info(t.Context()); err != nil || len(info.Backups) != 2 {
		t.Errorf("the former repositories: %+v, %v", info, err)
	}
	restored := filepath.Join(socket, "restored")
	must.Succeed(t, b.repos.FormerRepositories()[0].Restore(t.Context(), pgbackrest.RestoreOptions{Repo: 2, Dir: restored}, nil))
	must.Succeed(t, b.repos.FormerRepositories()[0].Get(t.Context(), 2, missed.String(), filepath.Join(restored, "segment")))
	_, err = other.channel.StartRemote(t.Context(),
		pgbackrest.RemoteRequest{Verb: "archive-push", Type: pgbackrest.RemoteRepo, Repo: 2, ID: "1-a"})
	errtest.Check(t, "archiving to a former repository", err, "backups are off")
	segment := filepath.Join(restored, missed.String())
	must.Succeed(t, os.Rename(filepath.Join(restored, "segment"), segment))
	if err := b.repos.Runner(b.n.Paths.BackupConf()).Push(t.Context(), segment); err == nil {
		t.Error("a WAL file counts as archived although the other node refused the connection")
	}
}

// connect lets one node's pgBackRest reach another node.
func connect(t *testing.T, from, to *Manager) {
	t.Helper()
	mux := http.NewServeMux()
	for _, e := range to.Feature(nil).Endpoints {
		mux.Handle(e.Pattern, e.Handler)
	}
	server := httptest.NewTLSServer(mux)
	t.Cleanup(server.Close)
	from.n.Peers.Client = &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // it is a test's own
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
		},
	}}
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- from.channel.Serve(ctx) }()
	t.Cleanup(func() {
		cancel()
		must.Succeed(t, <-served)
	})
}
