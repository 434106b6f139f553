//go:build integration || full

package restoretest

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
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
	"pgha/tests/kit/must"
)

// Port only names the socket; there is no TCP listener.
const Port = 5432

// Fixture is a running PostgreSQL that archives into a directory.
type Fixture struct {
	Dir, Bin   string
	User       *syscall.Credential
	Repository pgbackrest.Runner
	Live       *pgx.Conn
	env        []string // additional variables of commands
}

// Command returns a command that runs as the PostgreSQL user.
func (f *Fixture) Command(ctx context.Context, path string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env, cmd.Dir, cmd.SysProcAttr = slices.Concat(supervisor.PlainEnv, f.env), "/", &syscall.SysProcAttr{Credential: f.User}
	return cmd
}

// Run runs a PostgreSQL program, which must succeed.
func (f *Fixture) Run(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := f.Command(context.Background(), filepath.Join(f.Bin, program), args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", program, err, out)
	}
}

// Mkdir creates a directory for the PostgreSQL user below Dir, and returns its path.
func (f *Fixture) Mkdir(t *testing.T, name string) string {
	t.Helper()
	dir := filepath.Join(f.Dir, name)
	must.Succeed(t, os.Mkdir(dir, 0o700))
	must.Succeed(t, os.Chown(dir, int(f.User.Uid), int(f.User.Gid)))
	return dir
}

// BackUp takes a full backup and waits until the current time is restorable from it.
func (f *Fixture) BackUp(t *testing.T) {
	t.Helper()
	must.Succeed(t, f.Repository.Backup(t.Context(), 1, true, nil))
	info, err := f.Repository.Info(t.Context())
	must.Succeed(t, err)
	for time.Now().Before(info.Backups[0].Stop.Add(time.Second)) {
		time.Sleep(10 * time.Millisecond)
	}
}

// Start starts a server without a backup. The test's end stops it.
func Start(t *testing.T) *Fixture {
	t.Helper()
	return StartWith(t, nil, "")
}

// StartWith adds to the environment and the settings of the live server.
func StartWith(t *testing.T, env []string, moreSettings string) *Fixture {
	t.Helper()
	versions, err := host.PostgresBinDirs()
	must.Succeed(t, err)
	user, err := host.Credential("postgres")
	must.Succeed(t, err)
	// Not t.TempDir: the PostgreSQL user needs access, and socket paths must be short.
	dir, err := os.MkdirTemp("", "pgharestore")
	must.Succeed(t, err)
	must.Succeed(t, os.Chown(dir, int(user.Uid), int(user.Gid)))
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	s := &Fixture{Dir: dir, Bin: versions[0].BinDir, User: &user}

	data, socket := s.Mkdir(t, "live"), s.Mkdir(t, "socket")
	text, err := pgbackrest.Config{
		Repos: []pgbackrest.Repo{{Number: 1, Store: pgbackrest.Store{Kind: pgbackrest.Directory, Path: filepath.Join(dir, "store")},
			ID: "shop", RetentionDays: 1}},
		DataDir: data, SocketDir: socket, Port: Port, LockDir: filepath.Join(dir, "lock"), Processes: 2,
	}.Render()
	must.Succeed(t, err)
	conf := filepath.Join(dir, "pgbackrest.conf")
	must.Succeed(t, os.WriteFile(conf, []byte(text), 0o644))
	s.Repository = pgbackrest.Runner{Config: conf, User: s.User}

	s.Run(t, "initdb", "-D", data, "--no-sync", "--data-checksums", "-U", "postgres", "-A", "trust")
	// These settings must not break a copy: other paths, a missing synchronous standby, and more connections than the default.
	settings := fmt.Sprintf("listen_addresses = ''\nunix_socket_directories = '%s'\nshared_buffers = 16MB\nfsync = off\nmax_connections = 130\nsynchronous_standby_names = 'n2'\nsynchronous_commit = local\narchive_mode = on\narchive_command = '%s'\n",
		socket, pgbackrest.PushCommand(conf))
	settings += "autovacuum = off\n" // the tests count transactions
	must.Succeed(t, os.WriteFile(filepath.Join(data, "postgresql.auto.conf"), []byte(settings+moreSettings), 0o600))
	must.Succeed(t, os.Chown(filepath.Join(data, "postgresql.auto.conf"), int(user.Uid), int(user.Gid)))
	s.env = env
	s.Run(t, "pg_ctl", "start", "-D", data, "-s", "-w", "-t", "120", "-l", filepath.Join(dir, "live.log"))
	s.env = nil
	t.Cleanup(func() { s.Run(t, "pg_ctl", "stop", "-D", data, "-s", "-m", "immediate") })
	c, err := postgres.SuperuserConfig(socket, Port)
	must.Succeed(t, err)
	c.RuntimeParams["synchronous_commit"] = "local" // there is no standby
	s.Live, err = pgx.ConnectConfig(t.Context(), c)
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, s.Live.Close(context.Background())) })
	must.Succeed(t, s.Repository.CreateStanza(t.Context()))
	return s
}

// Query returns the single text value of a query.
func Query(t *testing.T, conn *pgx.Conn, sql string) (out string) {
	t.Helper()
	Exec(t, conn, "RESET search_path")
	if err := conn.QueryRow(t.Context(), sql).Scan(&out); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return out
}

// Exec runs SQL with a client's settings.
func Exec(t *testing.T, conn *pgx.Conn, sql string) {
	t.Helper()
	for _, sql := range []string{"RESET search_path; RESET synchronous_commit", sql} { // use a client's settings
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

// StartLive runs the live server on the current data directory, with that directory's settings, until stop is called.
func (f *Fixture) StartLive(t *testing.T) (conn *pgx.Conn, stop func()) {
	t.Helper()
	data := filepath.Join(f.Dir, "live")
	f.Run(t, "pg_ctl", "start", "-D", data, "-s", "-w", "-t", "120", "-l", filepath.Join(f.Dir, "again.log"))
	c, err := postgres.SuperuserConfig(filepath.Join(f.Dir, "socket"), Port)
	must.Succeed(t, err)
	c.RuntimeParams["synchronous_commit"] = "local" // there is no standby
	conn, err = pgx.ConnectConfig(t.Context(), c)
	must.Succeed(t, err)
	return conn, func() {
		must.Succeed(t, conn.Close(context.Background()))
		f.Run(t, "pg_ctl", "stop", "-D", data, "-s", "-w", "-m", "fast")
	}
}

// Now returns the server's present time as a target.
func (f *Fixture) Now(t *testing.T) (to target.Target) {
	t.Helper()
	must.Succeed(t, f.Live.QueryRow(t.Context(), "SELECT clock_timestamp()").Scan(&to.At))
	return to
}
