//go:build integration || full

package maintain

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// server is a real PostgreSQL whose settings are in its data directory, so that a standby inherits them.
type server struct{ *pgserver.Server }

func newServer(t *testing.T, settings ...string) server {
	t.Helper()
	s := server{pgserver.New(t)}
	s.WriteConfig(t, "postgresql.auto.conf", strings.Join(settings, "\n")+"\n")
	s.Start(t, "autovacuum=on")
	return s
}

// standby starts a copy of s that streams from it.
func (s server) standby(t *testing.T) server {
	t.Helper()
	b := server{pgserver.New(t)}
	data := filepath.Join(b.Dir, "data")
	must.Succeed(t, os.RemoveAll(data))
	b.Run(t, "pg_basebackup", "-D", data, "-h", s.Dir, "--write-recovery-conf", "--no-sync", "-c", "fast")
	b.Start(t, "autovacuum=on")
	return b
}

// ctl runs pg_ctl. A restarted server must not inherit the test's pipes.
func (s server) ctl(t *testing.T, args ...string) {
	t.Helper()
	s.Run(t, "pg_ctl", append(args, "-t", "120", "-l", filepath.Join(s.Dir, "log"))...)
}

func (s server) local() pgsession.Local {
	return pgsession.Local{SocketDir: s.Dir, Port: 5432, User: "postgres"}
}

func (s server) session(t *testing.T) *pgx.Conn {
	t.Helper()
	conn, err := s.local().Open(t.Context(), "postgres", map[string]string{"search_path": "public", "lock_timeout": "0"})
	must.Succeed(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}
