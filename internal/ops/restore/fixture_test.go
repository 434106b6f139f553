//go:build integration || full

package restore

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/host"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
	"pgha/tests/kit/must"
)

// fixturePort only names the socket; there is no TCP listener.
const fixturePort = 5432

// fixture is a running PostgreSQL that archives into a directory.
type fixture struct {
	dir, bin   string
	user       *syscall.Credential
	repository pgbackrest.Runner
	live       *pgx.Conn
	env        []string // additional variables of commands
}

// command returns a command that runs as the PostgreSQL user.
func (f *fixture) command(ctx context.Context, path string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env, cmd.Dir, cmd.SysProcAttr = slices.Concat(supervisor.PlainEnv, f.env), "/", &syscall.SysProcAttr{Credential: f.user}
	return cmd
}

func (f *fixture) run(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := f.command(context.Background(), filepath.Join(f.bin, program), args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", program, err, out)
	}
}

func (f *fixture) mkdir(t *testing.T, name string) string {
	t.Helper()
	dir := filepath.Join(f.dir, name)
	must.Succeed(t, os.Mkdir(dir, 0o700))
	must.Succeed(t, os.Chown(dir, int(f.user.Uid), int(f.user.Gid)))
	return dir
}

// backUp takes a full backup and waits until the current time is restorable from it.
func (f *fixture) backUp(t *testing.T) {
	t.Helper()
	must.Succeed(t, f.repository.Backup(t.Context(), 1, true, nil))
	info, err := f.repository.Info(t.Context())
	must.Succeed(t, err)
	for time.Now().Before(info.Backups[0].Stop.Add(time.Second)) {
		time.Sleep(10 * time.Millisecond)
	}
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return newFixtureWith(t, nil, "")
}

// newFixtureWith adds to the environment and the settings of the live server.
func newFixtureWith(t *testing.T, env []string, moreSettings string) *fixture {
	t.Helper()
	versions, err := host.PostgresBinDirs()
	must.Succeed(t, err)
	uid, gid, groups, err := host.LookupUser("postgres")
	must.Succeed(t, err)
	// Not t.TempDir: the PostgreSQL user needs access, and socket paths must be short.
	dir, err := os.MkdirTemp("", "pgharestore")
	must.Succeed(t, err)
	must.Succeed(t, os.Chown(dir, int(uid), int(gid)))
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	s := &fixture{dir: dir, bin: versions[0].BinDir, user: &syscall.Credential{Uid: uid, Gid: gid, Groups: groups}}

	data, socket := s.mkdir(t, "live"), s.mkdir(t, "socket")
	text, err := pgbackrest.Config{
		Repos: []pgbackrest.Repo{{Number: 1, Store: pgbackrest.Store{Kind: pgbackrest.Directory, Path: filepath.Join(dir, "store")},
			ID: "shop", RetentionDays: 1}},
		DataDir: data, SocketDir: socket, Port: fixturePort, LockDir: filepath.Join(dir, "lock"), Processes: 2,
	}.Render()
	must.Succeed(t, err)
	conf := filepath.Join(dir, "pgbackrest.conf")
	must.Succeed(t, os.WriteFile(conf, []byte(text), 0o644))
	s.repository = pgbackrest.Runner{Config: conf, User: s.user}

	s.run(t, "initdb", "-D", data, "--no-sync", "--data-checksums", "-U", "postgres", "-A", "trust")
	// These settings must not break a copy: other paths, a missing synchronous standby, and more connections than the default.
	settings := fmt.Sprintf("listen_addresses = ''\nunix_socket_directories = '%s'\nshared_buffers = 16MB\nfsync = off\nmax_connections = 130\nsynchronous_standby_names = 'n2'\nsynchronous_commit = local\narchive_mode = on\narchive_command = '%s'\n",
		socket, pgbackrest.PushCommand(conf))
	settings += "autovacuum = off\n" // the tests count transactions
	must.Succeed(t, os.WriteFile(filepath.Join(data, "postgresql.auto.conf"), []byte(settings+moreSettings), 0o600))
	must.Succeed(t, os.Chown(filepath.Join(data, "postgresql.auto.conf"), int(uid), int(gid)))
	s.env = env
	s.run(t, "pg_ctl", "start", "-D", data, "-s", "-w", "-t", "120", "-l", filepath.Join(dir, "live.log"))
	s.env = nil
	t.Cleanup(func() { s.run(t, "pg_ctl", "stop", "-D", data, "-s", "-m", "immediate") })
	c, err := postgres.SuperuserConfig(socket, fixturePort)
	must.Succeed(t, err)
	c.RuntimeParams["synchronous_commit"] = "local" // there is no standby
	s.live, err = pgx.ConnectConfig(t.Context(), c)
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, s.live.Close(context.Background())) })
	must.Succeed(t, s.repository.CreateStanza(t.Context()))
	return s
}

func queryString(t *testing.T, conn *pgx.Conn, sql string) (out string) {
	t.Helper()
	execSQL(t, conn, "RESET search_path")
	if err := conn.QueryRow(t.Context(), sql).Scan(&out); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return out
}

func execSQL(t *testing.T, conn *pgx.Conn, sql string) {
	t.Helper()
	for _, sql := range []string{"RESET search_path; RESET synchronous_commit", sql} { // use a client's settings
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

// startLive runs the live server on the current data directory, with that directory's settings, until stop is called.
func (f *fixture) startLive(t *testing.T) (conn *pgx.Conn, stop func()) {
	t.Helper()
	data := filepath.Join(f.dir, "live")
	f.run(t, "pg_ctl", "start", "-D", data, "-s", "-w", "-t", "120", "-l", filepath.Join(f.dir, "again.log"))
	c, err := postgres.SuperuserConfig(filepath.Join(f.dir, "socket"), fixturePort)
	must.Succeed(t, err)
	c.RuntimeParams["synchronous_commit"] = "local" // there is no standby
	conn, err = pgx.ConnectConfig(t.Context(), c)
	must.Succeed(t, err)
	return conn, func() {
		must.Succeed(t, conn.Close(context.Background()))
		f.run(t, "pg_ctl", "stop", "-D", data, "-s", "-w", "-m", "fast")
	}
}

func (f *fixture) now(t *testing.T) (to Target) {
	t.Helper()
	must.Succeed(t, f.live.QueryRow(t.Context(), "SELECT clock_timestamp()").Scan(&to.At))
	return to
}
