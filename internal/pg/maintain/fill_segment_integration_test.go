//go:build integration || full

package maintain

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func (s server) fillSegment(t *testing.T) error {
	return fillSegment(t.Context(), func(ctx context.Context) (*pgx.Conn, error) { return s.local().Open(ctx, "postgres", nil) })
}

func (s server) streamingStandby(t *testing.T) server {
	standby := s.standby(t)
	wait.Until(t, "streaming", func() bool {
		return strings.Contains(s.SQL(t, "postgres", "SELECT state FROM pg_stat_replication"), "streaming")
	})
	return standby
}

func TestFillSegment(t *testing.T) {
	t.Parallel()
	primary := newServer(t, "archive_mode = on", "archive_command = '/bin/true'", "wal_level = logical")
	conn := primary.session(t)
	// sixteenthsAfterFill begins a segment, and returns the whole sixteenths of it that are used afterwards.
	sixteenthsAfterFill := func(times int) (sixteenths int) {
		t.Helper()
		primary.SQL(t, "postgres", "SELECT pg_switch_wal()", "SELECT pg_create_restore_point('a first record')")
		for range times {
			// On a busy machine the time limit can end a call early, and the next one continues.
			wait.ForSuccess(t, "the filling", func(context.Context) error { return primary.fillSegment(t) })
		}
		const offset = `SELECT 16 * file_offset / setting::int FROM pg_walfile_name_offset(pg_current_wal_flush_lsn()), pg_settings
			WHERE name = 'wal_segment_size'`
		must.Succeed(t, conn.QueryRow(t.Context(), offset).Scan(&sixteenths))
		return sixteenths
	}
	if got := sixteenthsAfterFill(1); got != 0 {
		t.Errorf("without a replica, %d sixteenths of the segment are used, want none", got)
	}
	standby := primary.streamingStandby(t)
	if got := sixteenthsAfterFill(2); got != 15 {
		t.Errorf("%d sixteenths of the segment are used, want 15", got)
	}
	wait.ForSuccess(t, "a standby to do nothing", func(context.Context) error { return standby.fillSegment(t) })

	primary.SQL(t, "template1", "SELECT pg_create_logical_replication_slot('other', 'test_decoding')")
	if got := sixteenthsAfterFill(1); got != 15 {
		t.Errorf("with a slot of another database, %d sixteenths of the segment are used, want 15", got)
	}
	primary.SQL(t, "template1", `DO $$ BEGIN
		ASSERT NOT EXISTS (SELECT FROM pg_logical_slot_peek_changes('other', NULL, NULL, 'skip-empty-xacts', 'on')); END $$`)

	primary.SQL(t, "postgres", "SELECT pg_create_logical_replication_slot('own', 'test_decoding')")
	if got := sixteenthsAfterFill(1); got != 0 {
		t.Errorf("with a slot of its own database, %d sixteenths of the segment are used, want none", got)
	}
}

func TestFillSegmentEndsIfCommitsWait(t *testing.T) {
	t.Parallel()
	s := newServer(t, "archive_mode = on", "archive_command = '/bin/true'", "synchronous_standby_names = 'lost'")
	s.streamingStandby(t)
	if err := s.fillSegment(t); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the timeout", err)
	}
}
