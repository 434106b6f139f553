//go:build integration || full

package pgdata_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/poll"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// server is a PostgreSQL that a test crashes, copies and damages.
type server struct {
	pgserver.Server
	segmentSize uint64
}

// mark is the position after the commit of a row.
type mark struct {
	row      string
	timeline uint32
	lsn      uint64
}

func newPrimary(t *testing.T, segmentMB uint64) server {
	s := server{*pgserver.New(t, fmt.Sprint("--wal-segsize=", segmentMB), "--data-checksums"), segmentMB << 20}
	s.WriteConfig(t, "postgresql.conf", "listen_addresses=''\nfsync=off\nshared_buffers=16MB\nautovacuum=off\nwal_keep_size=1GB\n"+
		"checkpoint_timeout=1d\nbgwriter_lru_maxpages=0\nwal_retrieve_retry_interval=50ms\n")
	must.Succeed(t, s.start(t))
	// Without the templates, a copy has a third of the files.
	s.SQL(t, "postgres", "UPDATE pg_database SET datistemplate = false", "DROP DATABASE template0", "DROP DATABASE template1",
		"CREATE TABLE marks (id uuid DEFAULT gen_random_uuid())", "ALTER SYSTEM SET wal_keep_size = 0", "SELECT pg_reload_conf()",
		"CHECKPOINT", "ALTER SYSTEM RESET wal_keep_size", "SELECT pg_reload_conf()")
	return s
}

func (s server) path(name string) string { return filepath.Join(s.Dir, "data", name) }

func (s server) command(program string, args ...string) *exec.Cmd {
	return s.Command(context.Background(), filepath.Join(s.BinDir, program), args...)
}

func (s server) start(t *testing.T) error {
	t.Cleanup(s.crash)
	return s.command("pg_ctl", "start", "-t", "120", "-l", s.Dir+"/log", "-o", "-k "+s.Dir).Run()
}

// crash does nothing if the server is not running.
func (s server) crash() { _ = s.command("pg_ctl", "stop", "-t", "120", "-m", "immediate").Run() }

// sibling returns a server without data.
func (s server) sibling(t *testing.T) server {
	out, err := s.Command(t.Context(), "mktemp", "-d", "-p", filepath.Dir(s.Dir)).Output()
	must.Succeed(t, err)
	s.Dir = strings.TrimSpace(string(out))
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(s.Dir)) })
	return s
}

func (s server) baseBackup(t *testing.T) server {
	backup := s.sibling(t)
	s.Run(t, "pg_basebackup", "--no-sync", "--checkpoint=fast", "--write-recovery-conf", "-D", backup.path(""))
	return backup
}

func (s server) write(t *testing.T, name, text string) {
	cmd := s.Command(t.Context(), "tee", s.path(name))
	cmd.Stdin = strings.NewReader(text)
	must.Succeed(t, cmd.Run())
}

// commit writes a record of that many segments and three pages, and then a row.
func (s server) commit(t *testing.T, segments uint64) (m mark) {
	out := s.SQL(t, "postgres",
		fmt.Sprintf("DO $$BEGIN PERFORM pg_logical_emit_message(false, '', repeat('x', %d)); END$$", segments*s.segmentSize+3*8192),
		"BEGIN", "INSERT INTO marks DEFAULT VALUES RETURNING id", "COMMIT",
		"SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8) || ' ' || pg_current_wal_flush_lsn() - '0/0'")
	_, err := fmt.Sscanf(out, "%s\n%X %d", &m.row, &m.timeline, &m.lsn)
	must.Succeed(t, err)
	return m
}

func (s server) position(t *testing.T, expression string) uint64 {
	lsn, err := strconv.ParseUint(s.SQL(t, "postgres", "SELECT "+expression+" - '0/0'"), 10, 64)
	must.Succeed(t, err)
	return lsn
}

func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	if !poll.Holds(t.Context(), 20*time.Millisecond, 2*time.Minute, condition) {
		t.Fatal("timed out waiting for " + what)
	}
}

func (s server) awaitReplay(t *testing.T, m mark) {
	await(t, "the replay", func() bool { return s.position(t, "pg_last_wal_replay_lsn()") >= m.lsn })
}

// fault changes a stopped server's files.
type fault func(*testing.T, server)

func (s server) segment(timeline uint32, lsn uint64) string {
	return s.path(fmt.Sprintf("pg_wal/%08X%016X", timeline, lsn/s.segmentSize))
}

func removeSegment(timeline uint32, lsn uint64) fault {
	return func(t *testing.T, s server) { must.Succeed(t, os.Remove(s.segment(timeline, lsn))) }
}

func truncateSegment(lsn uint64) fault {
	return func(t *testing.T, s server) {
		must.Succeed(t, os.Truncate(s.segment(1, lsn), int64(lsn%s.segmentSize)))
	}
}

// zero clears the aligned block of that size around lsn.
func zero(lsn, size uint64) fault {
	return func(t *testing.T, s server) {
		data, err := os.ReadFile(s.segment(1, lsn))
		must.Succeed(t, err)
		clear(data[lsn%s.segmentSize/size*size:][:size])
		must.Succeed(t, os.WriteFile(s.segment(1, lsn), data, 0o600))
	}
}

// outcome is the result of a recovery without another node.
type outcome string

const (
	fails    outcome = "does not start"
	lacksRow outcome = "starts without the row"
	hasRow   outcome = "has the row"
)

// expect applies faults to a copy of a stopped server. Both the prediction and PostgreSQL's recovery must have the wanted outcome.
func (s server) expect(t *testing.T, name string, m mark, want outcome, faults ...fault) {
	t.Run(name, func(t *testing.T) {
		c := s.sibling(t)
		must.Succeed(t, exec.Command("cp", "-a", s.path(""), c.Dir).Run())
		for _, apply := range faults {
			apply(t, c)
		}
		predicted, err := lacksRow, pgdata.CheckRecoverable(c.path(""))
		if err != nil {
			predicted = fails
		} else if pgdata.WALReaches(c.path(""), m.timeline, m.lsn) {
			predicted = hasRow
		}
		if want == hasRow && !pgdata.SegmentsReach(c.path(""), m.timeline, m.lsn) {
			t.Error("the quick check misses the row")
		}
		if got, log := c.promoteAlone(t, m); got != want || predicted != want {
			t.Errorf("want %q, predicted %q (%v), and PostgreSQL %s:\n%s", want, predicted, err, got, log)
		}
	})
}

// promoteAlone starts the server as a standby that is promoted at the end of its WAL.
func (s server) promoteAlone(t *testing.T, m mark) (result outcome, log string) {
	s.write(t, "postgresql.auto.conf", "hot_standby=off\nrestart_after_crash=off\n"+
		"restore_command='touch promote; kill -USR1 $(head -1 postmaster.pid); false'\n")
	s.write(t, "standby.signal", "")
	var output strings.Builder
	cmd := s.command("postgres", "-k", s.Dir)
	cmd.Stderr = &output
	must.Succeed(t, cmd.Start())
	t.Cleanup(s.crash)
	exited := make(chan struct{}, 1)
	go func() {
		_ = cmd.Wait() // the outcome is judged by a query
		exited <- struct{}{}
	}()
	result = fails
	await(t, "the end of recovery", func() bool {
		conn, err := s.Connect(t.Context(), "postgres")
		if err != nil {
			return len(exited) > 0
		}
		defer conn.Close(t.Context())
		var found bool
		must.Succeed(t, conn.QueryRow(t.Context(), "SELECT EXISTS (SELECT FROM public.marks WHERE id::text = $1)", m.row).Scan(&found))
		result = map[bool]outcome{true: hasRow, false: lacksRow}[found]
		return true
	})
	_ = cmd.Process.Signal(syscall.SIGQUIT) // it may have exited
	<-exited
	return result, output.String()
}
