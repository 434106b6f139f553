//go:build integration || full

package postgres

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgdata"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// testTimeout allows for a very busy machine; no test is expected to reach it.
const testTimeout = 2 * time.Minute

// initdbCache is an archive of a new data directory. Unpacking takes a tenth of initdb's time.
var initdbCache struct {
	sync.Mutex
	tar []byte
}

// initdb makes the server's data directory.
func (s *server) initdb(t *testing.T) {
	t.Helper()
	initdbCache.Lock()
	defer initdbCache.Unlock()
	if initdbCache.tar != nil {
		unpack := exec.Command("tar", "-C", s.dir, "-xpf", "-")
		unpack.Stdin = bytes.NewReader(initdbCache.tar)
		must.Succeed(t, unpack.Run())
		return
	}
	s.run(t, "initdb", "-D", s.data, "--no-sync", "-U", "postgres")
	packed, err := exec.Command("tar", "-C", s.dir, "-Scf", "-", filepath.Base(s.data)).Output()
	must.Succeed(t, err)
	initdbCache.tar = packed
}

// server is a real PostgreSQL in its own directory, listening only on a unix socket.
type server struct {
	dir, data string
	bin       string
	cred      *syscall.Credential
}

const testPort = 5442 // names the socket; nothing listens on it

// emptyServer returns a server without a data directory. Cleanup kills all its processes, even if suspended.
func emptyServer(t *testing.T) *server {
	t.Helper()
	bins, err := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	must.Succeed(t, err)
	if len(bins) == 0 {
		t.Fatal("no PostgreSQL in /usr/lib/postgresql: install the package postgresql")
	}
	u, err := user.Lookup("postgres")
	must.Succeed(t, err)
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	must.Succeed(t, err)
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	must.Succeed(t, err)
	// Not t.TempDir: the server's user needs access, and socket paths must be short.
	dir, err := os.MkdirTemp("", "pghapg")
	must.Succeed(t, err)
	must.Succeed(t, os.Chown(dir, int(uid), int(gid)))
	s := &server{
		dir: dir, data: filepath.Join(dir, "data"), bin: filepath.Dir(bins[len(bins)-1]),
		cred: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)},
	}
	t.Cleanup(func() {
		if t.Failed() {
			s.printLogs(t)
		}
		wait.Until(t, "the server to end", func() bool {
			pids := s.pids(t)
			s.signal(t, syscall.SIGKILL, pids...) // also kills suspended processes
			return len(pids) == 0
		})
		removeSegment(t, s.data)
		must.Succeed(t, os.RemoveAll(dir))
	})
	return s
}

// newServer returns a server with a new database that is not started.
func newServer(t *testing.T, settings ...string) *server {
	t.Helper()
	s := emptyServer(t)
	s.initdb(t)
	s.write(t, "pg_hba.conf", "local all postgres peer map=test\nlocal replication postgres peer map=test\n")
	s.write(t, "pg_ident.conf", "test postgres postgres\ntest root postgres\n")
	s.set(t, "listen_addresses = ''", fmt.Sprintf("port = %d", testPort), "fsync = off", "shared_buffers = 16MB", "logging_collector = on")
	s.set(t, settings...)
	return s
}

// standby returns a copy of s that streams from it when started.
func (s *server) standby(t *testing.T, name string) *server {
	t.Helper()
	b := emptyServer(t)
	b.run(t, "pg_basebackup", "-D", b.data, "-h", s.dir, "-p", strconv.Itoa(testPort), "-U", "postgres", "--no-sync", "-c", "fast")
	b.write(t, "standby.signal", "")
	b.set(t, fmt.Sprintf("primary_conninfo = 'host=%s port=%d user=postgres application_name=%s'", s.dir, testPort, name))
	return b
}

func (s *server) run(t *testing.T, name string, args ...string) {
	t.Helper()
	cmd := exec.Command(filepath.Join(s.bin, name), args...)
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.cred}
	if out, err := cmd.CombinedOutput(); err != nil {
		s.printLogs(t)
		t.Fatalf("%s %s: %v: %s", name, strings.Join(args, " "), err, out)
	}
}

// ctl runs pg_ctl. The started server must not inherit the test's pipes.
func (s *server) ctl(t *testing.T, verb string, args ...string) {
	t.Helper()
	args = append([]string{verb, "-D", s.data, "-s", "-t", "120"}, args...)
	if verb == "start" || verb == "restart" {
		args = append(args, "-l", filepath.Join(s.dir, "start.log"), "-o", "-k "+s.dir)
	}
	s.run(t, "pg_ctl", args...)
}

func (s *server) write(t *testing.T, name, text string) {
	t.Helper()
	path := filepath.Join(s.data, name)
	must.Succeed(t, os.WriteFile(path, []byte(text), 0o600))
	must.Succeed(t, os.Chown(path, int(s.cred.Uid), int(s.cred.Gid)))
}

func (s *server) set(t *testing.T, settings ...string) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(s.data, "postgresql.auto.conf"), os.O_APPEND|os.O_WRONLY, 0)
	must.Succeed(t, err)
	_, err = f.WriteString(strings.Join(settings, "\n") + "\n")
	must.Succeed(t, err)
	must.Succeed(t, f.Close())
}

func (s *server) printLogs(t *testing.T) {
	t.Helper()
	logs, _ := filepath.Glob(filepath.Join(s.data, "log", "*"))
	for _, path := range append(logs, filepath.Join(s.dir, "start.log")) {
		if text, err := os.ReadFile(path); err == nil {
			t.Logf("%s:\n%s", path, text)
		}
	}
}

// pids returns every process that runs in the data directory.
func (s *server) pids(t *testing.T) []int {
	t.Helper()
	entries, err := os.ReadDir("/proc")
	must.Succeed(t, err)
	var pids []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			if inDir, err := pgdata.HasCwd(pid, s.data); err == nil && inDir {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

func (s *server) signal(t *testing.T, sig syscall.Signal, pids ...int) {
	t.Helper()
	for _, pid := range pids {
		if err := syscall.Kill(pid, sig); err != nil && err != syscall.ESRCH {
			t.Fatalf("send %v to %d: %v", sig, pid, err)
		}
	}
}

// postmaster returns the pid in the pid file.
func (s *server) postmaster(t *testing.T) int {
	t.Helper()
	f, err := pgdata.ReadPIDFile(s.data)
	must.Succeed(t, err)
	return f.PID
}

func (s *server) dial(ctx context.Context) (*pgx.Conn, error) {
	return pgx.Connect(ctx, fmt.Sprintf("host=%s port=%d user=postgres database=postgres sslmode=disable", s.dir, testPort))
}

// session opens a client session and returns its backend's pid too.
func (s *server) session(t *testing.T) (*pgx.Conn, int) {
	t.Helper()
	conn, err := s.dial(t.Context())
	must.Succeed(t, err)
	t.Cleanup(func() { forceClose(conn) })
	return conn, int(conn.PgConn().PID())
}

func (s *server) exec(t *testing.T, sql string) {
	t.Helper()
	conn, err := s.dial(t.Context())
	must.Succeed(t, err)
	defer forceClose(conn)
	_, err = conn.Exec(t.Context(), sql)
	must.Succeed(t, err)
}

// config has long timeouts, so that a merely slow server is never Hung.
func (s *server) config(t *testing.T) Config {
	return Config{
		DataDir: s.data, SocketDir: s.dir, Port: testPort, Interval: 20 * time.Millisecond,
		Timeout: 20 * time.Second, HangTimeout: time.Hour,
		Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
	}
}

// testWatcher is a running Watcher with a subscription.
type testWatcher struct {
	*Watcher
	ch  <-chan Probe
	now func() time.Duration
}

// watch runs a watcher until the test ends.
func watch(t *testing.T, cfg Config) *testWatcher {
	t.Helper()
	w := New(cfg)
	w.connectCheckInterval = 100 * time.Millisecond
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx) }()
	ch, unsubscribe := w.Subscribe()
	t.Cleanup(func() {
		unsubscribe()
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	return &testWatcher{Watcher: w, ch: ch, now: w.cfg.Now}
}

// waitUntil returns the first probe that satisfies want. It fails on an earlier probe of a forbidden kind.
func (w *testWatcher) waitUntil(t *testing.T, desc string, want func(Probe) bool, forbidden ...Kind) Probe {
	t.Helper()
	deadline := time.After(testTimeout)
	for {
		select {
		case p := <-w.ch:
			if want(p) {
				return p
			}
			for _, k := range forbidden {
				if p.Kind == k {
					t.Fatalf("%s while waiting for %s: %+v", k, desc, p)
				}
			}
		case <-deadline:
			t.Fatalf("gave up waiting for %s; last seen %+v", desc, w.Latest())
		}
	}
}

// waitKind waits for a probe of kind k that started after the call.
func (w *testWatcher) waitKind(t *testing.T, k Kind, forbidden ...Kind) Probe {
	t.Helper()
	from := w.now()
	return w.waitUntil(t, string(k), func(p Probe) bool { return p.Kind == k && p.At >= from }, forbidden...)
}
