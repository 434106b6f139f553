//go:build full

package pgdata_test

import (
	"fmt"
	"os"
	"testing"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
)

func newPair(t *testing.T) (primary, standby server) {
	primary = newPrimary(t, 1)
	standby = primary.baseBackup(t)
	must.Succeed(t, standby.start(t))
	return primary, standby
}

func TestWALOfStandby(t *testing.T) {
	primary, standby := newPair(t)
	standby.SQL(t, "postgres", "ALTER SYSTEM SET wal_keep_size = 0", "SELECT pg_reload_conf()")
	attempts, err := pgdata.CheckRecoverableDuring(standby.path(""), func() {
		primary.commit(t, 3)
		primary.SQL(t, "postgres", "CHECKPOINT")
		standby.awaitReplay(t, primary.commit(t, 0))
		standby.SQL(t, "postgres", "CHECKPOINT")
	})
	if attempts != 2 || err != nil {
		t.Errorf("a restartpoint removes segments during the check: %d attempts, %v", attempts, err)
	}
	received := primary.commit(t, 3)
	standby.awaitReplay(t, received)
	standby.Run(t, "pg_ctl", "stop", "-t", "120")
	standby.expect(t, "intact", received, hasRow)
	standby.expect(t, "behind, in a recycled segment", primary.commit(t, 0), lacksRow)
	standby.expect(t, "gap before consistency", received, fails, removeSegment(1, received.lsn-standby.segmentSize))

	torn := primary.commit(t, 1)
	primary.crash()
	removeSegment(1, torn.lsn)(t, primary)
	must.Succeed(t, primary.start(t))
	last := primary.commit(t, 0)
	primary.crash()
	// The standby's redo position precedes the record that the crash has torn.
	standby.expect(t, "abandoned record", last, hasRow, func(t *testing.T, c server) {
		must.Succeed(t, c.Command(t.Context(), "cp", "-a", primary.path("pg_wal"), c.path("")).Run())
	})
}

func TestWALBeforeCheckpoint(t *testing.T) {
	s := newPrimary(t, 1)
	// The checkpoint is spread over the dirty pages until the new setting hurries it.
	s.SQL(t, "postgres", "CREATE TABLE dirty AS SELECT generate_series(1, 200000)")
	backup := s.command("psql", "-Xc", "SELECT pg_backup_start('', false)")
	must.Succeed(t, backup.Start())
	await(t, "the checkpoint", func() bool {
		return s.SQL(t, "postgres", "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'CheckpointWriteDelay'") == "1"
	})
	m := s.commit(t, 3)
	s.SQL(t, "postgres", "ALTER SYSTEM SET checkpoint_completion_target = 0", "SELECT pg_reload_conf()")
	must.Succeed(t, backup.Wait())
	redo := s.position(t, "(pg_control_checkpoint()).redo_lsn")
	s.crash()
	s.expect(t, "intact", m, hasRow)
	// PostgreSQL is no witness here: some versions skip the recovery and start with inconsistent data.
	removeSegment(1, redo)(t, s)
	if err := pgdata.CheckRecoverable(s.path("")); err == nil || pgdata.WALReaches(s.path(""), 1, m.lsn) {
		t.Errorf("the missing redo segment is overlooked: %v", err)
	}
}

func TestWALOfBaseBackup(t *testing.T) {
	primary, standby := newPair(t)
	m := primary.commit(t, 3)
	standby.awaitReplay(t, m)
	backup := standby.baseBackup(t)
	backup.expect(t, "of a standby", m, hasRow)
	backup.expect(t, "of a standby, with a gap", m, fails, removeSegment(1, m.lsn-backup.segmentSize))
	backup = primary.baseBackup(t)
	backup.expect(t, "of a primary", m, hasRow)
	backup.expect(t, "empty label", m, fails, func(t *testing.T, c server) { c.write(t, "backup_label", "") })
	const checkpointSize = 120
	cut := zero(primary.position(t, "(pg_control_checkpoint()).checkpoint_lsn")+checkpointSize, 8)
	backup.expect(t, "no end record", m, fails, cut)
	backup.expect(t, "no end record, second start", m, fails, cut, func(t *testing.T, c server) { c.promoteAlone(t, m) })
}

func TestWALAcrossPromotion(t *testing.T) {
	old, promoted := newPair(t)
	behind := old.baseBackup(t)
	// The dirty pages keep the checkpoint after the promotion from finishing.
	old.SQL(t, "postgres", "CREATE TABLE dirty AS SELECT generate_series(1, 200000)")
	shared := old.commit(t, 1)
	must.Succeed(t, behind.start(t))
	behind.awaitReplay(t, shared)
	behind.Run(t, "pg_ctl", "stop", "-t", "120")
	promoted.awaitReplay(t, shared)
	reserve := func(t *testing.T, c server) {
		for _, timeline := range []int{2, 3} {
			c.write(t, fmt.Sprintf("pg_wal/%08X.history", timeline), wal.HistoryPlaceholder)
		}
	}
	reserve(t, promoted)
	if err := pgdata.CheckRecoverable(promoted.path("")); err != nil || !pgdata.WALReaches(promoted.path(""), 1, shared.lsn) {
		t.Errorf("the placeholders of an unfinished promotion hide the WAL: %v", err)
	}
	promoted.Run(t, "pg_ctl", "promote", "-t", "120")
	diverged, last := old.commit(t, 2), promoted.commit(t, 3)
	old.commit(t, 3)
	old.Run(t, "pg_ctl", "stop", "-t", "120")
	promoted.crash()
	copyWAL := func(from server, pattern string) fault {
		return func(t *testing.T, c server) {
			must.Succeed(t, c.Command(t.Context(), "sh", "-c", `cp "$0"/`+pattern+` "$1"`, from.path("pg_wal"), c.path("pg_wal")).Run())
		}
	}
	histories, oldSegments := copyWAL(promoted, "*.history"), copyWAL(old, "00000001????????????????")
	promoted.expect(t, "before the first checkpoint", last, hasRow)
	promoted.expect(t, "row of the parent timeline", shared, hasRow)
	promoted.expect(t, "row after the fork", diverged, lacksRow, oldSegments)
	promoted.expect(t, "gap on the parent timeline", last, fails, removeSegment(1, shared.lsn-old.segmentSize))
	promoted.expect(t, "gap that only the parent fills", last, lacksRow, oldSegments, removeSegment(4, last.lsn-old.segmentSize))
	behind.expect(t, "standby with only the history", shared, hasRow, histories)
	behind.expect(t, "standby with the history and the wrong WAL", last, lacksRow, histories, oldSegments)
	behind.expect(t, "standby that has not replayed the fork", last, hasRow, copyWAL(promoted, "0*"))
	behind.expect(t, "standby without the placeholders", last, lacksRow, copyWAL(promoted, "00000004*"))
	old.expect(t, "diverged", diverged, hasRow)
	old.expect(t, "diverged, with the other history", diverged, fails, histories)

	must.Succeed(t, promoted.start(t))
	checkpoint := promoted.position(t, "(pg_control_checkpoint()).checkpoint_lsn")
	last = promoted.commit(t, 0)
	promoted.Run(t, "pg_ctl", "stop", "-t", "120")
	promoted.expect(t, "after a checkpoint", last, hasRow)
	promoted.expect(t, "checkpoint beyond a row after the fork", diverged, lacksRow)
	promoted.expect(t, "checkpoint's segment only on the parent", last, fails, oldSegments, removeSegment(4, last.lsn))
	promoted.expect(t, "no history file", shared, hasRow, func(t *testing.T, c server) {
		must.Succeed(t, os.Remove(c.path("pg_wal/00000004.history")))
	})

	old.Run(t, "pg_rewind", "--no-sync", "-D", old.path(""), "--source-pgdata", promoted.path(""))
	old.expect(t, "rewound", last, hasRow)
	old.expect(t, "rewound row", diverged, lacksRow)
	old.expect(t, "rewound, with a gap", last, fails, removeSegment(4, checkpoint-old.segmentSize))
}
