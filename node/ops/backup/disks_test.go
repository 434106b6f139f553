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
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/cluster"
	"pgha/config"
	"pgha/internal/host"
	"pgha/node"
	"pgha/pgbackrest"
)

// TestMain lets the test binary be what pgBackRest runs instead of SSH.
func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == "backup-channel" {
		wish, err := pgbackrest.ParseWish(os.Args[3:])
		if err == nil {
			err = api.PassBackup(context.Background(), os.Args[2], wish, os.Stdin, os.Stdout)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func TestDecideDisks(t *testing.T) {
	for _, tc := range []struct {
		name   string
		before [copies]string
		data   []string
		want   [copies]string
	}{
		{"one node", [copies]string{}, []string{"n1"}, [copies]string{"n1"}},
		{"the second has joined", [copies]string{"n1"}, []string{"n2", "n1"}, [copies]string{"n1", "n2"}},
		{"a third holds none", [copies]string{"n1", "n2"}, []string{"a", "n1", "n2"}, [copies]string{"n1", "n2"}},
		{"the first has left, and the third takes its number", [copies]string{"n1", "n2"}, []string{"n2", "n3"}, [copies]string{"n3", "n2"}},
		{"there is nobody for who has left", [copies]string{"n1", "n2"}, []string{"n2"}, [copies]string{"", "n2"}},
		{"somebody takes the place", [copies]string{"", "n2"}, []string{"n2", "n4"}, [copies]string{"n4", "n2"}},
		{"the roster is not known yet", [copies]string{"n1", "n2"}, nil, [copies]string{"n1", "n2"}},
	} {
		if got := decideDisks(tc.before, tc.data); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestDecideHolds(t *testing.T) {
	const gb = 1 << 30
	for _, tc := range []struct {
		name string
		disk disk
		want bool
	}{
		{"this node", disk{self: true}, true},
		{"one that answers", disk{ready: true, silent: time.Second, free: 50 * gb, total: 100 * gb}, true},
		{"one that is restarted", disk{ready: true, silent: 50 * time.Second}, true},
		{"one that is away", disk{ready: true, silent: time.Minute}, false},
		{"one that is back, without a repository", disk{silent: time.Second}, false},
		{"its disk is full", disk{ready: true, free: 9 * gb, total: 100 * gb}, false},
		{"its disk is large", disk{ready: true, free: 20 * gb, total: 1000 * gb}, true},
	} {
		if got := decideHolds(tc.disk); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

func TestDecideOwnDisk(t *testing.T) {
	const gb = 1 << 30
	for _, tc := range []struct {
		name        string
		free, total uint64
		fulls       int
		want        way
	}{
		{"there is room", 20 * gb, 100 * gb, 2, goOn},
		{"nearly full, with two full backups", 5 * gb, 100 * gb, 2, dropOldest},
		{"nearly full, with the last one", 5 * gb, 100 * gb, 1, giveUp},
		{"the disk cannot be read", 0, 0, 2, goOn},
	} {
		if got := decideOwnDisk(tc.free, tc.total, tc.fulls); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestDecideStart(t *testing.T) {
	now := time.Now()
	for _, tc := range []struct {
		name  string
		start start
		want  bool
	}{
		{"the second node has joined", start{awaited: true, joined: 2, synced: true}, true},
		{"it follows not yet", start{awaited: true, joined: 2}, false},
		{"there is one node", start{awaited: true, joined: 1, synced: true}, false},
		{"nobody has asked for it, or an operator has decided", start{joined: 2, synced: true}, false},
		{"there was no room a minute ago", start{awaited: true, joined: 2, synced: true, last: past{tried: now.Add(-time.Minute), vain: 5}}, false},
		{"there was none a while ago", start{awaited: true, joined: 2, synced: true, last: past{tried: now.Add(-tryAgain), vain: 5}}, true},
	} {
		if got := decideStart(tc.start, now); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

func TestAnotherTool(t *testing.T) {
	for _, tc := range []struct {
		parameters map[string]string
		want       bool
	}{
		{nil, false},
		{map[string]string{"archive_mode": "on", "archive_command": "/bin/true", "archive_timeout": "30"}, false},
		{map[string]string{"archive_mode": "on", "Archive_Command": "cp %p /srv"}, true},
		{map[string]string{"archive_library": "basic_archive"}, true},
		{map[string]string{"archive_mode": "off"}, true},
	} {
		if got := anotherTool(tc.parameters); got != tc.want {
			t.Errorf("%v: %v", tc.parameters, got)
		}
	}
}

func TestStuck(t *testing.T) {
	var r readiness
	now := time.Now()
	for _, tc := range []struct {
		name    string
		after   time.Duration
		waiting int
		last    string
		want    bool
	}{
		{"the first look", 0, 3, "1", false},
		{"a minute later one more is stored", silentFor, 3, "2", false},
		{"some seconds later", silentFor + time.Second, 4, "2", false},
		{"none was stored for a minute", 2 * silentFor, 5, "2", false},
		{"nor for longer than PostgreSQL waits", silentFor + stuckAfter, 5, "2", true},
		{"all are stored", 2*silentFor + time.Second, 0, "7", false},
		{"one waits for the first time", 4 * silentFor, 0, "7", false},
		{"it has not waited for long", 4*silentFor + time.Second, 1, "7", false},
	} {
		if got := r.stuck(&api.ArchiveReport{Waiting: tc.waiting, Last: tc.last}, now.Add(tc.after)); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

func TestDecideMissed(t *testing.T) {
	at := func(name string) pgbackrest.Segment {
		s, err := pgbackrest.ParseSegment(name)
		must(t, err)
		return s
	}
	archive := func(names ...string) pgbackrest.Archive {
		a := pgbackrest.Archive{Segments: map[pgbackrest.Segment]time.Time{}, Forks: map[uint32]pgbackrest.Fork{}}
		for _, name := range names {
			a.Segments[at(name)] = time.Time{}
		}
		return a
	}
	has := archive("000000010000000000000001", "000000010000000000000002", "000000010000000000000003", "000000020000000000000003")
	has.Forks[2] = pgbackrest.Fork{Parent: 1}
	lacks := archive("000000010000000000000002")
	backups := []pgbackrest.Backup{{From: at("000000010000000000000002")}}
	want := []string{"00000002.history", "000000010000000000000003", "000000020000000000000003"}
	if got := decideMissed(has, lacks, backups); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := decideMissed(has, lacks, nil); got != nil {
		t.Errorf("without a backup %v are missed", got)
	}
}

// TestDisks has a real PostgreSQL bring its WAL to two nodes' disks, over the connection that
// the daemons have, lose one, and fill it up again.
func TestDisks(t *testing.T) {
	uid, gid, groups, err := host.LookupUser("postgres")
	must(t, err)
	user := &syscall.Credential{Uid: uid, Gid: gid, Groups: groups}
	dir, err := os.MkdirTemp("", "pghadisks") // PostgreSQL has to reach it
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	must(t, os.Chmod(dir, 0o755))
	self, err := os.ReadFile("/proc/self/exe")
	must(t, err)
	program := filepath.Join(dir, "pgha")
	must(t, os.WriteFile(program, self, 0o755))

	key, err := cluster.NewSealingKey()
	must(t, err)
	v := stored{On: true, Disks: [copies]string{"n1", "n2"}, Since: time.Now().Add(-time.Minute)}
	members := []cluster.Member{{Name: "n1", Role: cluster.RoleData, Addr: netip.MustParseAddr("127.0.0.1")}, {Name: "n2", Role: cluster.RoleData, Addr: netip.MustParseAddr("127.0.0.1")}}
	newNode := func(name string) *Backups {
		paths := config.Paths{Lib: filepath.Join(dir, name), Run: filepath.Join(dir, name+"-run")}
		must(t, os.Mkdir(paths.Lib, 0o755))
		must(t, os.Mkdir(paths.Run, 0o755))
		for _, d := range []string{filepath.Join(dir, name, "data"), paths.PostgresSocket()} {
			must(t, os.Mkdir(d, 0o700))
			must(t, os.Chown(d, int(uid), int(gid)))
		}
		file := config.Default()
		file.Name, file.Role, file.Postgres.DataDir = name, cluster.RoleData, filepath.Join(dir, name, "data")
		n := node.New(paths, file, config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Host{})
		n.Sealing = &key
		n.Remember(node.World{Members: members})
		b := New(n, Host{User: func() *syscall.Credential { return user }, Program: program, Size: func(context.Context) (int64, error) { return 1 << 20, nil }})
		b.stored.value = v
		_, err := b.configure(paths.BackupConf(), v, nil)
		must(t, err)
		return b
	}
	b, other := newNode("n1"), newNode("n2")
	connect(t, b, other)
	connect(t, other, b)

	versions, err := host.PostgresBinDirs()
	must(t, err)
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
	run("pg_ctl", "start", "-D", data, "-s", "-w", "-l", data+"/log", "-o", fmt.Sprintf("-k %s -p %d -c listen_addresses= -c shared_buffers=16MB -c fsync=off -c archive_mode=on -c archive_command='%s'",
		socket, b.n.Config.Ports.Postgres, pgbackrest.PushCommand(b.n.Paths.BackupConf())))
	t.Cleanup(func() { run("pg_ctl", "stop", "-D", data, "-s", "-m", "immediate") })

	// Nobody asks here again, so an answer has to last for the rest of the test.
	answers := func(to *Backups, name string) {
		to.n.Peers.Heard(map[string]api.Report{name: {At: time.Now().Add(time.Hour)}})
	}
	answers(b, "n2")
	answers(other, "n1")
	_, err = b.check(t.Context(), node.None{})
	must(t, err)
	if _, err := b.make(t.Context(), MakeRequest{Full: true}); err != nil {
		t.Fatal(err)
	}
	info := mustInfo(t, b)
	if len(info.Backups) != 1 || info.Backups[0].Repo != 1 {
		t.Fatalf("the backups: %+v", info)
	}
	in := func(repo int) pgbackrest.Archive {
		a, err := b.runner(b.n.Paths.BackupConf()).Archive(t.Context(), repo, info.Backups[0].Archive)
		must(t, err)
		return a
	}
	if one, two := in(1), in(2); len(one.Segments) == 0 || len(one.Segments) != len(two.Segments) {
		t.Errorf("%d WAL files are on the first disk, %d on the second", len(one.Segments), len(two.Segments))
	}
	// The other node copies what the primary has.
	file := other.n.Paths.BackupConf() + ".make"
	_, err = other.configure(file, v, func(c *pgbackrest.Config) {
		c.Repos, c.Primary = c.Repos[1:], &pgbackrest.Primary{Host: "n1", DataDir: data, Reads: true}
	})
	must(t, err)
	must(t, other.runner(file).Backup(t.Context(), 2, true, nil))

	// It is away, and what it has missed is brought to it.
	b.began = time.Now().Add(-time.Hour)
	b.n.Peers.Heard(map[string]api.Report{"n2": {At: time.Now().Add(-2 * silentFor)}})
	must(t, b.tend(t.Context(), v, 0))
	must(t, b.Follow(t.Context()))
	sql("CREATE TABLE orders AS SELECT 1 AS id")
	missed, err := pgbackrest.ParseSegment(sql("SELECT pg_walfile_name(pg_switch_wal())"))
	must(t, err)
	for deadline := time.Now().Add(2 * time.Minute); in(1).Segments[missed].IsZero(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("WAL waits for a node that is away")
		}
	}
	answers(b, "n2")
	must(t, b.tend(t.Context(), v, 0))
	if in(2).Segments[missed].IsZero() {
		t.Errorf("%s is not on the disk that was away", missed)
	}

	// It was away while another major version began, which does not take the WAL of the former.
	stored, err := filepath.Glob(filepath.Join(ownDisk(other.n), "ID/archive/main/*/*", missed.String()+"-*"))
	must(t, err)
	must(t, os.Remove(stored[0]))
	for want, changed := range []time.Time{time.Now().Add(time.Minute), {}} {
		b.n.Remember(node.World{Members: members, MajorChanged: changed})
		if copied, err := b.level(t.Context(), v, 2); err != nil || copied != want {
			t.Errorf("the major version has changed at %s: %d files were brought, want %d; %v", changed, copied, want, err)
		}
	}
}

// connect has a node's pgBackRest reach another node.
func connect(t *testing.T, from, to *Backups) {
	t.Helper()
	mux := http.NewServeMux()
	for _, e := range to.Endpoints() {
		mux.Handle(e.Pattern, e.Serve)
	}
	server := httptest.NewTLSServer(mux)
	t.Cleanup(server.Close)
	from.n.Peers.Client = &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // it is a test's own
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
		},
	}}
	ctx, end := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- from.ServeChannel(ctx) }()
	t.Cleanup(func() {
		end()
		must(t, <-served)
	})
}
