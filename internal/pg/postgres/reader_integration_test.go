//go:build integration || full

package postgres

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// startWithReader starts the server and returns a Reader that logs in as a statistics-only role.
func (s *server) startWithReader(t *testing.T) *Reader {
	t.Helper()
	s.write(t, "pg_hba.conf", "local all postgres peer map=test\nlocal replication postgres peer map=test\nlocal postgres monitor peer map=test\n")
	s.write(t, "pg_ident.conf", "test postgres postgres\ntest root postgres\ntest root monitor\n")
	s.ctl(t, "start")
	return s.reader(t, testTimeout)
}

func (s *server) reader(t *testing.T, timeout time.Duration) *Reader {
	t.Helper()
	r := NewReader(ReaderConfig{SocketDir: s.dir, Port: testPort, User: "monitor", Timeout: timeout})
	t.Cleanup(r.Close)
	return r
}

func mustStats(t *testing.T, r *Reader) Stats {
	t.Helper()
	s, err := r.Stats(t.Context())
	must.Succeed(t, err)
	return s
}

func TestStats(t *testing.T) {
	s := newServer(t, "max_connections = 23", "archive_mode = on", "archive_command = 'false'")
	r := s.startWithReader(t)
	if _, err := r.Stats(t.Context()); err == nil {
		t.Fatal("no error although the role does not exist")
	}
	s.exec(t, "CREATE ROLE monitor LOGIN IN ROLE pg_monitor")
	s.exec(t, "SELECT pg_create_physical_replication_slot('s2', true)")
	s.exec(t, "CREATE TABLE t ()")
	holder, _ := s.session(t)
	_, err := holder.Exec(t.Context(), "BEGIN; LOCK TABLE t")
	must.Succeed(t, err)
	waiter, pid := s.session(t)
	waits := make(chan error, 1)
	go func() {
		_, err := waiter.Exec(context.WithoutCancel(t.Context()), "SELECT FROM t")
		waits <- err
	}()
	var got Stats
	// The sessions of earlier statements may still be exiting.
	wait.Until(t, "a session that waits for a lock, one idle and one idle in a transaction", func() bool {
		got = mustStats(t, r)
		return got.LocksWaiting == 1 && got.Connections == Connections{Active: 1, Idle: 1, IdleInTransaction: 1}
	})
	if got.ConnectionsMax != 23 || got.OldestTransaction <= 0 || got.WraparoundAge <= 0 || got.Waits != (Waits{Lock: 1}) {
		t.Errorf("statistics are %+v", got)
	}
	if len(got.Slots) != 1 || got.Slots[0].Name != "s2" || got.Slots[0].Active {
		t.Errorf("slots are %+v", got.Slots)
	}
	s.exec(t, "SELECT pg_terminate_backend("+strconv.Itoa(pid)+")")
	if err := <-waits; err == nil {
		t.Error("the waiting session got its lock")
	}

	// Commits of an application count, and pgha's own do not.
	s.exec(t, "CREATE DATABASE app")
	before := mustStats(t, r)
	s.exec(t, "SELECT pg_switch_wal()")
	s.exec(t, "CHECKPOINT")
	s.run(t, "psql", "-h", s.dir, "-p", strconv.Itoa(testPort), "-d", "app", "-Xqc", "CREATE TABLE t AS SELECT generate_series(1, 1000)")
	wait.Until(t, "commits, checkpoints and a failed archiving to be counted", func() bool {
		now := mustStats(t, r)
		return now.Commits > before.Commits && now.CheckpointsRequested > before.CheckpointsRequested &&
			now.ArchiveFails > 0 && now.ArchiveFailing && now.Archived == 0
	})

	sizes, err := r.Sizes(t.Context(), 1, testTimeout)
	must.Succeed(t, err)
	if sizes.WAL < 16<<20 || len(sizes.Databases) != 1 || sizes.Databases[0].Bytes < 1<<20 {
		t.Errorf("sizes are %+v", sizes)
	}
}

func TestStatsOfStandby(t *testing.T) {
	s := newServer(t, "wal_level = logical")
	s.startWithReader(t)
	s.exec(t, "CREATE ROLE monitor LOGIN IN ROLE pg_monitor")
	const slot = "pg_replslot/cdc/state"
	s.exec(t, "SELECT pg_create_logical_replication_slot('cdc', 'test_decoding')")
	early, err := os.ReadFile(filepath.Join(s.data, slot))
	must.Succeed(t, err)
	for range 2 {
		s.exec(t, "SELECT pg_switch_wal()")
		s.exec(t, "CREATE TABLE IF NOT EXISTS t ()")
	}

	b := s.standby(t, "s2")
	dir := filepath.Join(b.data, filepath.Dir(slot))
	must.Succeed(t, os.Mkdir(dir, 0o700))
	must.Succeed(t, os.Chown(dir, int(b.cred.Uid), int(b.cred.Gid)))
	b.write(t, slot, string(early))
	b.ctl(t, "start")
	r := b.reader(t, testTimeout)
	var got Stats
	wait.Until(t, "the role to arrive", func() (ok bool) {
		got, err = r.Stats(t.Context())
		return err == nil
	})
	if len(got.Slots) != 1 || !got.Slots[0].Lost {
		t.Errorf("a copy of a slot that begins before the standby's own WAL is %+v", got.Slots)
	}

	// The consumer catches up, and the slot is copied again.
	s.exec(t, "SELECT pg_replication_slot_advance('cdc', pg_current_wal_lsn())")
	s.exec(t, "CHECKPOINT")
	late, err := os.ReadFile(filepath.Join(s.data, slot))
	must.Succeed(t, err)
	b.ctl(t, "stop")
	b.write(t, slot, string(late))
	b.ctl(t, "start")
	wait.Until(t, "the copy to be of use", func() bool {
		got, err = r.Stats(t.Context())
		return err == nil && len(got.Slots) == 1 && !got.Slots[0].Lost
	})
}
