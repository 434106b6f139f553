//go:build integration || full

package pgbouncer

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	// nobody runs PgBouncer, which refuses to be root.
	nobody = 65534
	port   = 15443
	// testCN is the common name of PgBouncer's certificate.
	testCN = "pgha-pooler"
	wait   = time.Minute
)

// bed is a real PostgreSQL on 127.0.0.1, and a real PgBouncer on 127.0.0.2 that
// leads to it.
type bed struct {
	dir     string
	client  *tls.Config
	console Console
	conf    Config
	pooler  *exec.Cmd
}

// start runs a program as a user until the test ends.
func start(t *testing.T, uid, gid int, signal syscall.Signal, path string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.Stderr = "/", t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(signal)
		_ = cmd.Wait()
	})
	return cmd
}

func newBed(t *testing.T, mode Mode) *bed {
	t.Helper()
	bins, err := filepath.Glob("/usr/lib/postgresql/*/bin")
	if err != nil || len(bins) == 0 {
		t.Fatalf("no PostgreSQL in /usr/lib/postgresql: install the package postgresql (%v)", err)
	}
	bin := bins[len(bins)-1]
	u, err := user.Lookup("postgres")
	must(t, err)
	uid, err := strconv.Atoi(u.Uid)
	must(t, err)
	gid, err := strconv.Atoi(u.Gid)
	must(t, err)
	// Not t.TempDir: both users must reach it, and a socket's path is short.
	dir, err := os.MkdirTemp("", "pghapool")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	must(t, os.Chmod(dir, 0o711))
	ca := newTestCA(t, dir)
	b := &bed{dir: dir, client: ca.clientTLS()}
	data, sockets := filepath.Join(dir, "data"), filepath.Join(dir, "pg")
	must(t, os.Mkdir(data, 0o700))
	must(t, os.Chown(data, uid, gid))
	must(t, os.Mkdir(sockets, 0o755))
	must(t, os.Chown(sockets, uid, gid))
	initdb := exec.Command(filepath.Join(bin, "initdb"), "-D", data, "--no-sync", "-U", "postgres")
	initdb.Dir, initdb.SysProcAttr = "/", &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	if out, err := initdb.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v: %s", err, out)
	}
	write := func(path string, text []byte, uid int) {
		must(t, os.WriteFile(path, text, 0o600))
		must(t, os.Chown(path, uid, -1))
	}
	write(filepath.Join(data, "pg_hba.conf"), fmt.Appendf(nil, "local all postgres peer map=test\nhostssl all %s all cert map=test\nhostssl all all all md5\n", AuthUser), uid)
	write(filepath.Join(data, "pg_ident.conf"), fmt.Appendf(nil, "test root postgres\ntest %s %s\n", testCN, AuthUser), uid)
	server := ca.bundle(t, "postgres.pem", "n1", uid)
	write(filepath.Join(data, "postgresql.auto.conf"), fmt.Appendf(nil, "listen_addresses = '127.0.0.1'\nport = %d\nfsync = off\nshared_buffers = 16MB\nunix_socket_directories = '%s'\nssl = on\nssl_cert_file = '%s'\nssl_key_file = '%s'\nssl_ca_file = '%s'\n",
		port, sockets, server, server, ca.file()), uid)
	start(t, uid, gid, syscall.SIGQUIT, filepath.Join(bin, "postgres"), "-D", data)

	b.conf = Config{
		Self: "n1", Mode: mode, Port: port, PoolSize: 5, Bundle: ca.bundle(t, "pooler.pem", testCN, nobody), CAFile: ca.file(),
		SocketDir: filepath.Join(dir, "pooler"), HBAFile: filepath.Join(dir, "hba"), UsersFile: filepath.Join(dir, "users"),
	}
	must(t, os.Mkdir(b.conf.SocketDir, 0o700))
	must(t, os.Chown(b.conf.SocketDir, nobody, nobody))
	text, err := Render(b.conf)
	must(t, err)
	ini := filepath.Join(dir, "pgbouncer.ini")
	write(ini, text, nobody)
	write(b.conf.HBAFile, HBA(false, "postgres"), nobody)
	write(b.conf.UsersFile, Users(), nobody)
	b.pooler = start(t, nobody, nobody, syscall.SIGKILL, "/usr/sbin/pgbouncer", ini)
	b.console = Console{SocketDir: b.conf.SocketDir, Port: port}

	c := b.superuser(t)
	for _, sql := range append(append(RoleSQL(), FunctionSQL()...), "CREATE ROLE app LOGIN PASSWORD 'secret'", "CREATE ROLE old LOGIN PASSWORD 'secret' VALID UNTIL '2000-01-01'", "CREATE ROLE off NOLOGIN PASSWORD 'secret'") {
		_, err := c.Exec(t.Context(), sql)
		must(t, err)
	}
	b.await(t, "PgBouncer", func(ctx context.Context) error { _, err := b.console.Pools(ctx); return err })
	return b
}

// await tries until it works.
func (b *bed) await(t *testing.T, what string, try func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("%s: %v", what, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// superuser connects to PostgreSQL itself.
func (b *bed) superuser(t *testing.T) (c *pgx.Conn) {
	t.Helper()
	b.await(t, "PostgreSQL", func(ctx context.Context) (err error) {
		c, err = pgx.Connect(ctx, fmt.Sprintf("host=%s port=%d user=postgres database=postgres", filepath.Join(b.dir, "pg"), port))
		return err
	})
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

// dial connects through PgBouncer, with settings such as "jit=off".
func (b *bed) dial(t *testing.T, user, password, database string, settings ...string) (*pgx.Conn, error) {
	t.Helper()
	c, err := pgx.ParseConfig(strings.Join(settings, " "))
	must(t, err)
	c.Host, c.Port, c.User, c.Password, c.Database, c.TLSConfig, c.Fallbacks = "127.0.0.2", port, user, password, database, b.client, nil
	c.DefaultQueryExecMode = pgx.QueryExecModeExec
	conn, err := pgx.ConnectConfig(t.Context(), c)
	if err == nil {
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
	}
	return conn, err
}

func backend(t *testing.T, c *pgx.Conn) (pid int) {
	t.Helper()
	must(t, c.QueryRow(t.Context(), "SELECT pg_backend_pid()").Scan(&pid))
	return pid
}

// refused checks that an error says why.
func refused(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error %v, want one with %q", err, want)
	}
}
