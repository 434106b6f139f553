//go:build integration || full

package collation

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
)

// server is a real PostgreSQL on a unix socket alone, with locales of its own.
type server struct{ dir string }

func newServer(t *testing.T, locales ...string) server {
	t.Helper()
	bins, err := filepath.Glob("/usr/lib/postgresql/*/bin")
	if err != nil || len(bins) == 0 {
		t.Fatalf("no PostgreSQL in /usr/lib/postgresql: install the package postgresql (%v)", err)
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		t.Fatal(err)
	}
	uid, _ := strconv.ParseUint(u.Uid, 10, 32)
	gid, _ := strconv.ParseUint(u.Gid, 10, 32)
	// Not t.TempDir: the server's user must reach it, and a socket's path is short.
	dir, err := os.MkdirTemp("", "pghaorder")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "locales"), 0o755), os.Chown(dir, int(uid), int(gid))); err != nil {
		t.Fatal(err)
	}
	for _, l := range locales {
		if out, err := exec.CommandContext(t.Context(), "localedef", "-i", l, "-f", "UTF-8", filepath.Join(dir, "locales", l+".utf8")).CombinedOutput(); err != nil {
			t.Fatalf("make the locale %s (package locales): %v: %s", l, err, out)
		}
	}
	data := filepath.Join(dir, "data")
	run := func(name string, args ...string) {
		t.Helper()
		cmd := exec.Command(filepath.Join(bins[len(bins)-1], name), args...)
		cmd.Dir, cmd.Env = "/", append(os.Environ(), "LOCPATH="+dir+"/locales")
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", name, err, out)
		}
	}
	t.Cleanup(func() {
		run("pg_ctl", "stop", "-D", data, "-s", "-m", "immediate", "-t", "120")
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	run("initdb", "-D", data, "--no-sync", "-U", "postgres", "--locale=C.UTF-8", "--encoding=UTF8", "--auth=trust")
	run("pg_ctl", "start", "-D", data, "-s", "-t", "120", "-l", filepath.Join(dir, "log"), "-o",
		"-c listen_addresses='' -c fsync=off -c shared_buffers=16MB -c allow_system_table_mods=on -k "+dir)
	return server{dir}
}

func (s server) session(database string) Session {
	return func(ctx context.Context) (*pgx.Conn, error) {
		c, err := pgx.ParseConfig("sslmode=disable")
		if err != nil {
			return nil, err
		}
		c.Host, c.Port, c.User, c.Database = s.dir, 5432, "postgres", database
		return pgx.ConnectConfig(ctx, c)
	}
}

// do runs statements, each for itself, and returns the last one's first value as text.
func (s server) do(t *testing.T, database string, statements ...string) string {
	t.Helper()
	conn, err := s.session(database)(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(t.Context())) }()
	var out string
	for _, sql := range statements {
		results, err := conn.PgConn().Exec(t.Context(), sql).ReadAll()
		if err != nil {
			t.Fatalf("%s: %v", strings.TrimSpace(sql), err)
		}
		out = ""
		if rows := results[len(results)-1].Rows; len(rows) > 0 {
			out = string(rows[0][0])
		}
	}
	return out
}
