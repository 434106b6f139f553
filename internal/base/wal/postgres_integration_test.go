//go:build integration || full

package wal_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// TestPostgreSQLAgrees promotes a real server, and compares its history file and its names for random positions.
func TestPostgreSQLAgrees(t *testing.T) {
	const size, timeline = 2 << 20, 2
	server := pgserver.New(t, "--wal-segsize=2")
	server.WriteConfig(t, "standby.signal", "")
	server.Start(t)
	replayed := server.SQL(t, "postgres", "SELECT pg_last_wal_replay_lsn()")
	server.SQL(t, "postgres", "SELECT pg_promote(true, 300)")

	content, err := os.ReadFile(filepath.Join(server.Dir, "data", "pg_wal", wal.HistoryName(timeline)))
	must.Succeed(t, err)
	fork, err := wal.ParseFork(content)
	if err != nil || fork.Parent != 1 || wal.FormatLSN(fork.LSN) != replayed || fork.Targeted {
		t.Errorf("%q: got %+v, %v, want a failover from timeline 1 at %s", content, fork, err, replayed)
	}
	history, err := wal.ParseHistory(timeline, content)
	if err != nil || history.TimelineAt(fork.LSN-1) != 1 || history.TimelineAt(fork.LSN) != timeline {
		t.Errorf("%q: got %v, %v", content, history, err)
	}

	random := rand.New(rand.NewPCG(1, 4))
	var positions, want []string
	for range 500 {
		lsn := random.Uint64()>>random.IntN(64) | 1 // before PostgreSQL 17, a position on a boundary has the previous segment's name
		positions = append(positions, fmt.Sprint(lsn))
		want = append(want, wal.FormatLSN(lsn)+" "+wal.SegmentAt(timeline, lsn/size, size).String())
	}
	rows := server.SQL(t, "postgres", `SELECT lsn || ' ' || pg_walfile_name(lsn)
		FROM unnest('{`+strings.Join(positions, ",")+`}'::numeric[]) WITH ORDINALITY AS p (bytes, n),
		LATERAL (SELECT '0/0'::pg_lsn + bytes AS lsn) l ORDER BY n`)
	got := strings.Split(rows, "\n")
	if len(got) != len(want) {
		t.Fatalf("PostgreSQL returned %d rows, want %d", len(got), len(want))
	}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("position %s is %q for PostgreSQL, but %q here", positions[i], got[i], want[i])
		}
	}
}
