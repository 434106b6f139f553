//go:build integration || full

package pgbouncer

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/internal/base/host"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/testpki"

	"github.com/jackc/pgx/v5"
	"pgha/tests/kit/must"
)

const (
	// unprivilegedID is the UID and GID of PgBouncer, which refuses to run as root.
	unprivilegedID = 65534
	testPort       = 15443
	// testCN is the common name of PgBouncer's certificate.
	testCN      = "pgha-pooler"
	testTimeout = time.Minute

	installedProgram = "/usr/sbin/pgbouncer"
)

// fixture is a real PostgreSQL on 127.0.0.1 behind a real PgBouncer on 127.0.0.2.
type fixture struct {
	dir     string
	pgDir   string // has PostgreSQL's socket
	client  *tls.Config
	console Console
	conf    Config
	pooler  *exec.Cmd
}

// startProcess runs a program as the given user until the test ends.
func startProcess(t *testing.T, uid, gid int, signal syscall.Signal, path string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.Stderr = "/", t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(signal)
		_ = cmd.Wait()
	})
	return cmd
}

// newSharedDir replaces t.TempDir: other users need access, and socket paths must be short.
func newSharedDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "pghapool")
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	must.Succeed(t, os.Chmod(dir, 0o711))
	return dir
}

func newFixture(t *testing.T, mode Mode) *fixture {
	t.Helper()
	return newFixtureOf(t, mode, installedProgram)
}

// newFixtureOf starts PgBouncer with the given command.
func newFixtureOf(t *testing.T, mode Mode, program string, args ...string) *fixture {
	t.Helper()
	uid, gid, _, err := host.LookupUser("postgres")
	must.Succeed(t, err)
	dir := newSharedDir(t)
	ca := testpki.NewDir(t, dir)
	pg := pgserver.New(t)
	b := &fixture{dir: dir, pgDir: pg.Dir, client: ca.ClientTLS(t, "")}
	b.client.ServerName = "localhost"
	write := func(path string, text []byte, uid int) {
		must.Succeed(t, os.WriteFile(path, text, 0o600))
		must.Succeed(t, os.Chown(path, uid, -1))
	}
	pg.WriteConfig(t,
		"pg_hba.conf", "local all postgres peer map=test\nhostssl all "+AuthUser+" all cert map=test\nhostssl all all all md5\n")
	pg.WriteConfig(t, "pg_ident.conf", fmt.Sprintf("test root postgres\ntest %s %s\n", testCN, AuthUser))
	server := ca.WriteBundle(t, "postgres.pem", "n1", int(uid), int(gid), "localhost", "127.0.0.1")
	pg.Start(t, "listen_addresses=127.0.0.1", fmt.Sprint("port=", testPort),
		"ssl=on", "ssl_cert_file="+server, "ssl_key_file="+server, "ssl_ca_file="+ca.File)

	b.conf = Config{
		Self: "n1", Mode: mode, Port: testPort, PoolSize: 5,
		Bundle: ca.WriteBundle(t, "pooler.pem", testCN, unprivilegedID, unprivilegedID, "localhost", "127.0.0.1"), CAFile: ca.File,
		SocketDir: filepath.Join(dir, "pooler"), HBAFile: filepath.Join(dir, "hba"), UsersFile: filepath.Join(dir, "users"),
	}
	must.Succeed(t, os.Mkdir(b.conf.SocketDir, 0o700))
	must.Succeed(t, os.Chown(b.conf.SocketDir, unprivilegedID, unprivilegedID))
	text, err := Render(b.conf)
	must.Succeed(t, err)
	ini := filepath.Join(dir, "pgbouncer.ini")
	write(ini, text, unprivilegedID)
	write(b.conf.HBAFile, HBA(false, "postgres"), unprivilegedID)
	write(b.conf.UsersFile, Users(), unprivilegedID)
	b.pooler = startProcess(t, unprivilegedID, unprivilegedID, syscall.SIGKILL, program, append(args, ini)...)
	b.console = Console{SocketDir: b.conf.SocketDir, Port: testPort, Idle: &IdleSession{}}

	c := b.superuser(t)
	for _, sql := range append(RoleSQL(), strings.Join(CurrentLookup.InstallSQL(), ";"), "CREATE ROLE app LOGIN PASSWORD 'secret'",
		"CREATE ROLE old LOGIN PASSWORD 'secret' VALID UNTIL '2000-01-01'", "CREATE ROLE off NOLOGIN PASSWORD 'secret'") {
		_, err := c.Exec(t.Context(), sql)
		must.Succeed(t, err)
	}
	b.await(t, "PgBouncer", func(ctx context.Context) error { _, err := b.console.Pools(ctx); return err })
	return b
}

// await retries until try succeeds.
func (f *fixture) await(t *testing.T, condition string, try func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("%s: %v", condition, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// superuser connects directly to PostgreSQL.
func (f *fixture) superuser(t *testing.T) (c *pgx.Conn) {
	t.Helper()
	f.await(t, "PostgreSQL", func(ctx context.Context) (err error) {
		c, err = pgx.Connect(ctx, fmt.Sprintf("host=%s port=%d user=postgres database=postgres", f.pgDir, testPort))
		return err
	})
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

// dial connects through PgBouncer, with settings such as "jit=off".
func (f *fixture) dial(t *testing.T, user, password, database string, settings ...string) (*pgx.Conn, error) {
	t.Helper()
	c, err := pgx.ParseConfig(strings.Join(settings, " "))
	must.Succeed(t, err)
	c.Host, c.Port, c.User, c.Password, c.Database, c.TLSConfig, c.Fallbacks =
		"127.0.0.2", testPort, user, password, database, f.client, nil
	c.DefaultQueryExecMode = pgx.QueryExecModeExec
	conn, err := pgx.ConnectConfig(t.Context(), c)
	if err == nil {
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
	}
	return conn, err
}

func backendPID(t *testing.T, c *pgx.Conn) (pid int) {
	t.Helper()
	must.Succeed(t, c.QueryRow(t.Context(), "SELECT pg_backend_pid()").Scan(&pid))
	return pid
}

func checkErrorContains(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error %v, want one with %q", err, want)
	}
}
