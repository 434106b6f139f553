//go:build integration || full

package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/host"
	"pgha/pgbackrest"
	"pgha/postgres"
	"pgha/supervisor"
	"pgha/tests/safety"
)

// site is a host with a living PostgreSQL that archives into a directory.
type site struct {
	dir, bin string
	user     *syscall.Credential
	engine   pgbackrest.Runner
	live     *pgx.Conn
}

// command runs a program as PostgreSQL's user.
func (s *site) command(ctx context.Context, path string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env, cmd.Dir, cmd.SysProcAttr = supervisor.PlainEnv, "/", &syscall.SysProcAttr{Credential: s.user}
	return cmd
}

func (s *site) run(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := s.command(context.Background(), filepath.Join(s.bin, program), args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", program, err, out)
	}
}

func (s *site) mkdir(t *testing.T, name string) string {
	t.Helper()
	dir := filepath.Join(s.dir, name)
	must(t, os.Mkdir(dir, 0o700))
	must(t, os.Chown(dir, int(s.user.Uid), int(s.user.Gid)))
	return dir
}

// backUp makes a full backup, and waits until later times can be had with it.
func (s *site) backUp(t *testing.T) {
	t.Helper()
	must(t, s.engine.Backup(t.Context(), 1, true, nil))
	info, err := s.engine.Info(t.Context())
	must(t, err)
	for time.Now().Before(whole(info.Backups[0])) {
		time.Sleep(10 * time.Millisecond)
	}
}

// blank is where a lost database can come back.
func (s *site) blank() Blank {
	p := s.place()
	p.Dir = filepath.Join(s.dir, "postgres", "15")
	return Blank{Place: p, Engine: s.engine, SegmentSize: pgbackrest.DefaultSegmentSize}
}

// place is where the site has a scratch server.
func (s *site) place() Place {
	return Place{
		Dir: filepath.Join(s.dir, "live.beside"), Run: filepath.Join(s.dir, "run"), BinDir: s.bin,
		UID: int(s.user.Uid), GID: int(s.user.Gid), Command: s.command,
	}
}

func newSite(t *testing.T) *site {
	t.Helper()
	versions, err := host.PostgresBinDirs()
	must(t, err)
	uid, gid, groups, err := host.LookupUser("postgres")
	must(t, err)
	// Not t.TempDir: PostgreSQL's user must reach it, and a socket's path is short.
	dir, err := os.MkdirTemp("", "pgharestore")
	must(t, err)
	must(t, os.Chown(dir, int(uid), int(gid)))
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	s := &site{dir: dir, bin: versions[0].BinDir, user: &syscall.Credential{Uid: uid, Gid: gid, Groups: groups}}

	data, socket := s.mkdir(t, "live"), s.mkdir(t, "socket")
	text, err := pgbackrest.Config{
		Repos:   []pgbackrest.Repo{{Number: 1, Store: pgbackrest.Store{Kind: pgbackrest.Directory, Path: filepath.Join(dir, "store")}, ID: "shop", KeepDays: 1}},
		DataDir: data, SocketDir: socket, Port: scratchPort, LockDir: filepath.Join(dir, "lock"), Processes: 2,
	}.Render()
	must(t, err)
	conf := filepath.Join(dir, "pgbackrest.conf")
	must(t, os.WriteFile(conf, []byte(text), 0o644))
	s.engine = pgbackrest.Runner{Config: conf, User: s.user}

	s.run(t, "initdb", "-D", data, "--no-sync", "-U", "postgres", "-A", "trust")
	// What is set here must not reach a copy: another place, a synchronous standby that it
	// has not, and more connections than PostgreSQL's default.
	settings := fmt.Sprintf("listen_addresses = ''\nunix_socket_directories = '%s'\nshared_buffers = 16MB\nfsync = off\nmax_connections = 130\nsynchronous_standby_names = 'n2'\nsynchronous_commit = local\narchive_mode = on\narchive_command = '%s'\n",
		socket, pgbackrest.PushCommand(conf))
	settings += "autovacuum = off\n" // the tests count transactions
	must(t, os.WriteFile(filepath.Join(data, "postgresql.auto.conf"), []byte(settings), 0o600))
	must(t, os.Chown(filepath.Join(data, "postgresql.auto.conf"), int(uid), int(gid)))
	s.run(t, "pg_ctl", "start", "-D", data, "-s", "-w", "-t", "120", "-l", filepath.Join(dir, "live.log"))
	t.Cleanup(func() { s.run(t, "pg_ctl", "stop", "-D", data, "-s", "-m", "immediate") })
	c, err := postgres.AsSuperuser(socket, scratchPort)
	must(t, err)
	s.live, err = pgx.ConnectConfig(t.Context(), c)
	must(t, err)
	t.Cleanup(func() { must(t, s.live.Close(context.Background())) })
	must(t, s.engine.Create(t.Context()))
	return s
}

func ask(t *testing.T, conn *pgx.Conn, sql string) (out string) {
	t.Helper()
	tell(t, conn, "RESET search_path")
	if err := conn.QueryRow(t.Context(), sql).Scan(&out); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return out
}

func tell(t *testing.T, conn *pgx.Conn, sql string) {
	t.Helper()
	for _, sql := range []string{"RESET search_path", sql} { // as a client has it
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

// gone fails if anything of a scratch server is left.
func gone(t *testing.T, when string, p Place) {
	t.Helper()
	for _, dir := range []string{p.Dir, p.Run} {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %s is left (%v)", when, dir, err)
		}
	}
	if pids, err := processes(p.data()); len(pids) > 0 || err != nil {
		t.Errorf("%s: processes %v are left (%v)", when, pids, err)
	}
}

// TestScratch goes back to before an accident beside the living database, with the real
// PostgreSQL and pgBackRest.
func TestScratch(t *testing.T) {
	s := newSite(t)
	ctx := t.Context()
	space := s.mkdir(t, "space")
	tell(t, s.live, "CREATE TABLESPACE fast LOCATION '"+space+"'")
	tell(t, s.live, "CREATE TABLE orders (id int PRIMARY KEY) TABLESPACE fast")
	tell(t, s.live, "INSERT INTO orders SELECT generate_series(1, 100)")
	must(t, s.engine.Backup(ctx, 1, true, nil))
	info, err := s.engine.Info(ctx)
	must(t, err)
	made := info.Backups[0]
	for time.Now().Before(whole(made)) {
		time.Sleep(10 * time.Millisecond)
	}
	tell(t, s.live, "INSERT INTO orders SELECT generate_series(101, 200)")
	tell(t, s.live, "SELECT pg_create_restore_point('before')")
	var before time.Time
	must(t, s.live.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&before))
	if count := writtenSince(ctx, s.live, before); count >= 0 {
		t.Errorf("before the first heartbeat %d transactions are counted", count)
	}
	tell(t, s.live, "DROP TABLE orders")
	must(t, sealWAL(ctx, s.live))
	for i := range 3 {
		if count := writtenSince(ctx, s.live, time.Now().Add(time.Hour)); count != int64(i) {
			t.Errorf("after %d transactions %d are counted", i, count)
		}
		tell(t, s.live, "CREATE TABLE more"+fmt.Sprint(i)+" ()")
	}

	p := s.place()
	const rows = "SELECT count(*)::text || ' ' || max(id) FROM orders"
	for name, from := range map[string]pgbackrest.Restore{"a time": {Repo: 1, Backup: made.Label, Time: before}, "a point": {Repo: 1, Backup: made.Label, Point: "before"}} {
		var copied float64
		past, err := p.make(ctx, s.engine, from, true, hears{copied: func(done float64) { copied = done }})
		must(t, err)
		conn, err := past.connect(ctx, "postgres")
		must(t, err)
		if got := ask(t, conn, rows); got != "200 200" {
			safety.WrongRestoredData.Errorf(t, "%s: the dropped table has %s", name, got)
		}
		if copied != 1 {
			t.Errorf("%s: copy progress is %v, want 1", name, copied)
		}
		if _, err := conn.Exec(ctx, "DELETE FROM orders"); err == nil || !strings.Contains(err.Error(), "read-only") {
			t.Errorf("%s: a change of the past: %v", name, err)
		}
		for setting, want := range map[string]string{"archive_mode": "off", "listen_addresses": "", "max_connections": "130", "synchronous_standby_names": "", "max_logical_replication_workers": "0"} {
			if got := ask(t, conn, "SELECT current_setting('"+setting+"')"); got != want {
				t.Errorf("%s: %s is %q, want %q", name, setting, got, want)
			}
		}
		if at := newestCommit(past.read()); at.IsZero() || at.After(before) {
			t.Errorf("%s: the last commit is told as of %s, the target was %s", name, at, before)
		}
		must(t, conn.Close(ctx))
		must(t, past.stop(ctx))
		gone(t, name, p)
	}
	if got := ask(t, s.live, "SELECT count(*)::text FROM pg_tablespace WHERE spcname = 'fast'"); got != "1" {
		t.Error("the living database has lost its table space")
	}

	var short notReached
	_, err = p.make(ctx, s.engine, pgbackrest.Restore{Repo: 1, Time: time.Now()}, true, hears{})
	if !errors.As(err, &short) || short.newest.Before(before) {
		t.Errorf("a target after the last commit: %v, %v", err, short.newest)
	}
	gone(t, "a target that was not reached", p)
	// That is what newest is for: a time just before it can be had.
	past, err := p.make(ctx, s.engine, pgbackrest.Restore{Repo: 1, Time: short.newest.Add(-time.Microsecond)}, true, hears{})
	must(t, err)

	// A daemon that died knows nothing of it any more; the next one does not need to.
	must(t, s.place().Clear(ctx))
	gone(t, "after a crash", p)
	<-past.ended
	past.end()

	// A table space that is younger than the backup is where the living one has it.
	slow := s.mkdir(t, "slow")
	tell(t, s.live, "CREATE TABLESPACE slow LOCATION '"+slow+"'")
	tell(t, s.live, "CREATE TABLE parcels (id int) TABLESPACE slow")
	must(t, sealWAL(ctx, s.live))
	if _, err = p.make(ctx, s.engine, pgbackrest.Restore{Repo: 1}, true, hears{}); !errors.As(err, new(youngSpace)) || !strings.Contains(err.Error(), "the table space in "+slow+" was created after the backup") {
		t.Errorf("a table space of the living database is written to: %v", err)
	}
	gone(t, "a new table space", p)

	tell(t, s.live, "ALTER SYSTEM SET archive_command = '/bin/true'")
	tell(t, s.live, "SELECT pg_reload_conf()")
	for deadline := time.Now().Add(time.Minute); ask(t, s.live, "SHOW archive_command") != "/bin/true" && time.Now().Before(deadline); {
	}
	if err := sealWAL(ctx, s.live); !errors.Is(err, errGivenUp) {
		t.Errorf("WAL that is given up is taken for stored: %v", err)
	}
}
