//go:build integration || full

package diskspace

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/diskuse"
	"pgha/internal/base/poll"
	"pgha/internal/model/config"
	"pgha/tests/kit/pgserver"
)

func TestOwnersOfLargeFilesAreStopped(t *testing.T) {
	s, ctx := pgserver.Start(t), t.Context()
	data := s.SQL(t, "postgres", "SHOW data_directory")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	session := func(sql string) *pgx.Conn {
		conn, err := s.Connect(ctx, "postgres")
		must(err)
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
		_, err = conn.Exec(ctx, "SET work_mem = '64kB'; "+sql)
		must(err)
		return conn
	}
	awaitLarge := func(want int) {
		must(poll.Retry(ctx, 50*time.Millisecond, 2*time.Minute, func() error {
			if pids, _ := decideCandidates(diskuse.Space{Total: gb}, diskuse.ListTemporary(data, data)); len(pids) != want {
				return fmt.Errorf("the owners of large files are %v, want %d", pids, want)
			}
			return nil
		}))
	}
	const rows = "SELECT repeat('x', 1000) || g FROM generate_series(1, %d) g"
	const cursor = "DECLARE c CURSOR WITH HOLD FOR " + rows
	small, idle, active := session(fmt.Sprintf(cursor, 500)), session(fmt.Sprintf(cursor, 40000)), session("")
	result := make(chan error, 1)
	go func() {
		_, err := active.Exec(ctx, fmt.Sprintf("SELECT pg_sleep(600), * FROM ("+rows+" ORDER BY -g OFFSET 0) sorted", 10000))
		result <- err
	}()
	awaitLarge(2)
	if largest := findLargest(config.Paths{}, data, data, diskuse.Space{}); largest.name != "temporary files" {
		t.Errorf("the largest consumer is %+v", largest)
	}

	connect := func(ctx context.Context) (*pgx.Conn, error) { return s.Connect(ctx, "postgres") }
	stopped, err := stopOwners(ctx, connect, diskuse.Space{Free: 50 * mb, Total: gb}, diskuse.ListTemporary(data, data))
	if err != nil || len(stopped) != 2 {
		t.Fatalf("stopped %q: %v", stopped, err)
	}
	if err := <-result; err == nil || !strings.Contains(err.Error(), "57014") {
		t.Errorf("the query ended with %v, want a cancellation", err)
	}
	awaitLarge(0)
	must(active.Ping(ctx))
	must(small.Ping(ctx))
	if idle.Ping(ctx) == nil {
		t.Error("the idle session with a large cursor is still open")
	}
}
