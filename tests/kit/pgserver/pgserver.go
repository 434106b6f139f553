// Package pgserver starts a real PostgreSQL on a Unix socket for a package's tests.
package pgserver

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/host"
	"pgha/internal/base/pgsession"
	"pgha/internal/pg/postgres"
	"pgha/tests/kit/must"
)

// Server runs until the test ends.
type Server struct {
	Dir    string // has the socket and the directory "data"
	BinDir string
	Env    []string // additional environment variables of all programs
	user   syscall.Credential
}

// Start creates and starts a server. Each setting has the form name=value.
func Start(t testing.TB, settings ...string) *Server {
	t.Helper()
	s := New(t)
	s.Start(t, settings...)
	return s
}

// New creates a server without starting it. initdbArgs override the default arguments of initdb.
func New(t testing.TB, initdbArgs ...string) *Server {
	t.Helper()
	installed, err := host.PostgresBinDirs()
	if err != nil || len(installed) == 0 {
		t.Fatalf("PostgreSQL is not installed: %v", err)
	}
	s := &Server{BinDir: installed[0].BinDir}
	s.user.Uid, s.user.Gid, _, err = host.LookupUser("postgres")
	must.Succeed(t, err)
	s.Dir, err = os.MkdirTemp("", "pghaserver") // the server's user cannot enter t.TempDir
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(s.Dir)) })
	must.Succeed(t, os.Chown(s.Dir, int(s.user.Uid), int(s.user.Gid)))
	defaults := []string{"--no-sync", "--auth=trust", "--encoding=UTF8", "--locale=C", "--wal-segsize=1"}
	s.Run(t, "initdb", append(defaults, initdbArgs...)...)
	return s
}

// WriteConfig replaces the contents of a configuration file that initdb has created.
func (s *Server) WriteConfig(t testing.TB, name, text string) {
	t.Helper()
	must.Succeed(t, os.WriteFile(filepath.Join(s.Dir, "data", name), []byte(text), 0o600))
}

// Start starts the server. Each setting has the form name=value.
func (s *Server) Start(t testing.TB, settings ...string) {
	t.Helper()
	options := append([]string{"-k " + s.Dir, "listen_addresses=", "fsync=off", "shared_buffers=16MB", "autovacuum=off"}, settings...)
	s.Run(t, "pg_ctl", "start", "-t", "120", "-l", filepath.Join(s.Dir, "log"), "-o", strings.Join(options, " -c "))
	t.Cleanup(func() { s.Run(t, "pg_ctl", "stop", "-t", "120", "-m", "immediate") })
}

// Command returns a command that runs as the server's user.
func (s *Server) Command(ctx context.Context, path string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Credential: &s.user}
	cmd.Env = []string{"PATH=/usr/bin:/bin", "PGHOST=" + s.Dir,
		"PGDATA=" + filepath.Join(s.Dir, "data"), "PGOPTIONS=" + pgsession.Options(0)}
	cmd.Env = append(cmd.Env, s.Env...)
	return cmd
}

// Run runs one of PostgreSQL's programs and returns its output.
func (s *Server) Run(t testing.TB, program string, args ...string) string {
	t.Helper()
	out, err := s.Command(context.Background(), filepath.Join(s.BinDir, program), args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v: %s", program, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// SQL runs commands in one session and returns their unaligned results.
func (s *Server) SQL(t testing.TB, database string, commands ...string) string {
	t.Helper()
	args := []string{"-XAtq", "-v", "ON_ERROR_STOP=1", "-d", database, "-c", "SET client_encoding = UTF8"}
	for _, sql := range commands {
		args = append(args, "-c", sql)
	}
	return s.Run(t, "psql", args...)
}

// Connect opens a session as pgha does.
func (s *Server) Connect(ctx context.Context, database string) (*pgx.Conn, error) {
	c, err := postgres.SuperuserConfig(s.Dir, 5432)
	if err != nil {
		return nil, err
	}
	c.Database = database
	return pgx.ConnectConfig(ctx, c)
}
