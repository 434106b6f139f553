//go:build integration || full

package pgbackrest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/host"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

const testPort = 5442 // names the socket; nothing listens on it

// testEnv is a directory for servers and repositories, owned by the PostgreSQL user.
type testEnv struct {
	dir  string
	bin  string
	user *syscall.Credential
}

func newTestEnv(t *testing.T) *testEnv {
	t.Helper()
	for _, program := range []string{Program, "/usr/lib/postgresql"} {
		if _, err := os.Stat(program); err != nil {
			t.Fatalf("%v: install the packages postgresql and pgbackrest, as make deps does", err)
		}
	}
	versions, err := host.PostgresBinDirs()
	must.Succeed(t, err)
	uid, gid, groups, err := host.LookupUser("postgres")
	must.Succeed(t, err)
	// Not t.TempDir: PostgreSQL needs access, and socket paths must be short.
	dir, err := os.MkdirTemp("", "pghabackup")
	must.Succeed(t, err)
	must.Succeed(t, os.Chown(dir, int(uid), int(gid)))
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	return &testEnv{dir: dir, bin: versions[0].BinDir, user: &syscall.Credential{Uid: uid, Gid: gid, Groups: groups}}
}

// write writes a file that PostgreSQL's user may read.
func (e *testEnv) write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(e.dir, name)
	must.Succeed(t, os.WriteFile(path, []byte(text), 0o600))
	must.Succeed(t, os.Chown(path, int(e.user.Uid), int(e.user.Gid)))
	return path
}

// runner writes a configuration and returns its Runner.
func (e *testEnv) runner(t *testing.T, name string, c Config) Runner {
	t.Helper()
	text, err := c.Render()
	must.Succeed(t, err)
	return Runner{Config: e.write(t, name, text), User: e.user}
}

// server is a PostgreSQL that listens only on a Unix socket.
type server struct {
	*testEnv
	name string
}

func (s server) dataDir() string   { return filepath.Join(s.dir, s.name) }
func (s server) socketDir() string { return filepath.Join(s.dir, s.name+"-run") }

// startArchivingServer starts a new server that archives with c, after filling in the server's paths.
func (e *testEnv) startArchivingServer(t *testing.T, name string, c Config) (server, Runner) {
	t.Helper()
	live := server{e, name}
	live.run(t, "initdb", "-D", live.dataDir(), "--no-sync", "-U", "postgres", "-A", "trust")
	c.DataDir, c.SocketDir = live.dataDir(), live.socketDir()
	r := e.runner(t, name+".conf", c)
	e.write(t, name+"/postgresql.auto.conf",
		"listen_addresses = ''\nport = 5442\nshared_buffers = 16MB\nfsync = off\narchive_mode = on\narchive_command = '"+PushCommand(r.Config)+"'\n")
	live.start(t)
	return live, r
}

// run runs a program of PostgreSQL.
func (s server) run(t *testing.T, program string, args ...string) {
	t.Helper()
	cmd := exec.Command(filepath.Join(s.bin, program), args...)
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.user}
	if out, err := cmd.CombinedOutput(); err != nil {
		log, _ := os.ReadFile(s.dataDir() + ".log")
		t.Fatalf("%s %s: %v: %s\n%s", program, strings.Join(args, " "), err, out, log)
	}
}

// start starts the server and waits until it accepts writes. settings override its configuration files.
func (s server) start(t *testing.T, settings ...string) {
	t.Helper()
	must.Succeed(t, os.MkdirAll(s.socketDir(), 0o700))
	must.Succeed(t, os.Chown(s.socketDir(), int(s.user.Uid), int(s.user.Gid)))
	options := "-k " + s.socketDir()
	for _, setting := range settings {
		options += " -c '" + setting + "'"
	}
	t.Cleanup(func() {
		if t.Failed() {
			log, _ := os.ReadFile(s.dataDir() + ".log")
			t.Logf("log of %s:\n%s", s.name, log)
		}
		if _, err := os.Stat(filepath.Join(s.dataDir(), "postmaster.pid")); err == nil {
			s.run(t, "pg_ctl", "stop", "-D", s.dataDir(), "-s", "-m", "immediate")
		}
	})
	s.run(t, "pg_ctl", "start", "-D", s.dataDir(), "-s", "-w", "-t", "120", "-l", s.dataDir()+".log", "-o", options)
	wait.Until(t, s.name+" to take writes", func() bool { return s.query(t, "SELECT pg_is_in_recovery()::text") == "false" })
}

// query returns the rows of a single-column query as lines.
func (s server) query(t *testing.T, sql string) string {
	t.Helper()
	conn, err := pgx.Connect(t.Context(),
		fmt.Sprintf("host=%s port=%d user=postgres database=postgres sslmode=disable", s.socketDir(), testPort))
	must.Succeed(t, err)
	defer func() { must.Succeed(t, conn.Close(t.Context())) }()
	rows, err := conn.Query(t.Context(), sql)
	must.Succeed(t, err)
	all, err := pgx.CollectRows(rows, pgx.RowTo[string])
	must.Succeed(t, err)
	return strings.Join(all, "\n")
}
