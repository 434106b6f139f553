//go:build full

package heartbeat

import (
	"context"
	"errors"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

func TestIdlePrimarySkipsHeartbeats(t *testing.T) {
	f, ctx := restoretest.Start(t), t.Context()
	f.BackUp(t)
	var w Writer
	markAlive, doubtfulClock := f.Repository.MarkAlive, false
	expect := func(situation string, want ...bool) {
		t.Helper()
		const nextTransaction = "SELECT txid_snapshot_xmax(txid_current_snapshot())::text"
		for i, writes := range want {
			must.Succeed(t, poll.Until(ctx, 50*time.Millisecond, time.Minute, func() (bool, error) {
				var backlog bool
				err := f.Live.QueryRow(ctx, activitySQL).Scan(nil, nil, &backlog)
				return !backlog, err
			}))
			before := restoretest.Query(t, f.Live, nextTransaction)
			must.Succeed(t, w.beat(ctx, f.Live, doubtfulClock, markAlive))
			if got := restoretest.Query(t, f.Live, nextTransaction) != before; got != writes {
				t.Fatalf("%s, run %d: a heartbeat is written: %t, want %t", situation, i+1, got, writes)
			}
		}
	}
	expect("after the start", true, true, false)
	info, err := f.Repository.Info(ctx)
	must.Succeed(t, err)
	listed, err := f.Repository.Archive(ctx, 1, info.Backups[0].Archive)
	must.Succeed(t, err)
	if listed.Alive.IsZero() {
		t.Error("a disaster recovery does not see the idle primary")
	}

	var report api.Report
	report.Postgres.Archive = &api.ArchiveReport{}
	w.Report(ctx, &report)
	backups := &api.Backups{On: true, LastFull: &api.Backup{}}
	end := backups.With(report.Postgres.Archive, time.Now().Add(3*time.Minute)).To
	if !end.Equal(w.written.Truncate(time.Second)) {
		t.Errorf("the recovery window ends at %s, but the last heartbeat is of %s", end, w.written)
	}

	w.written = w.written.Add(-idleHeartbeatInterval)
	expect("after the longest pause", true, false)
	restoretest.Exec(t, f.Live, "CREATE TABLE orders (id int)")
	expect("after a write", true, true, false)
	doubtfulClock = true
	expect("with a wrong clock", true, true, true)
	doubtfulClock = false
	markAlive = func(context.Context) error { return errors.New("the repository is unreachable") }
	expect("with a broken archive", true, true, true)
}
