//go:build integration || full

package pgprogress

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/wait"
)

func TestMeterFollowsServer(t *testing.T) {
	server := pgserver.Start(t, "bgwriter_lru_maxpages=0")
	dir := filepath.Join(server.Dir, "data")
	server.SQL(t, "postgres", "CREATE TABLE t (i int)", "INSERT INTO t SELECT generate_series(1, 50000)")
	var meter Meter
	wait.Until(t, "the checkpointer", func() bool {
		found, _ := meter.roles.findWorkers(dir, 0)
		return len(found.pids) == 1
	})
	now := time.Now()
	if work := meter.Sample(dir, 0, now); work != (Work{}) {
		t.Errorf("an idle server works: %+v", work)
	}
	server.SQL(t, "postgres", "CHECKPOINT")
	if work := meter.Sample(dir, 0, now); work.Kind != Checkpoint || work.Written < 1<<20 {
		t.Errorf("after a checkpoint of 1.7 MB: %+v", work)
	}
	wait.ForSuccess(t, "the end of the checkpoint", func(context.Context) error {
		now = now.Add(time.Minute)
		if work := meter.Sample(dir, 0, now); work != (Work{}) {
			return fmt.Errorf("%+v", work)
		}
		return nil
	})

	nextSegment := []string{"SELECT pg_switch_wal()", "INSERT INTO t VALUES (1)"}
	for range 3 {
		server.SQL(t, "postgres", nextSegment...)
	}
	server.SQL(t, "postgres", "CHECKPOINT") // recycles these segments
	first := server.SQL(t, "postgres", "SELECT pg_walfile_name(pg_current_wal_lsn())")[:24]
	server.SQL(t, "postgres", nextSegment...)
	if left := pgdata.WALFrom(dir, first); left != 2<<20 {
		t.Errorf("two segments of 1 MB have %d bytes", left)
	}
}
