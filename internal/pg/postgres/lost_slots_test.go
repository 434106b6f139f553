//go:build integration || full

package postgres

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestDropLostSlots(t *testing.T) {
	s := newServer(t, "max_slot_wal_keep_size = 1MB", "min_wal_size = 32MB", "max_wal_size = 32MB", "wal_keep_size = 0")
	r := s.startWithReader(t)
	s.exec(t, "CREATE ROLE monitor LOGIN IN ROLE pg_monitor")
	for _, name := range []string{"away", "other"} {
		s.exec(t, "SELECT pg_create_physical_replication_slot('"+name+"', true)")
	}
	wait.Until(t, "PostgreSQL to give up the slots", func() bool {
		s.exec(t, "SELECT pg_switch_wal()")
		s.exec(t, "CREATE TABLE IF NOT EXISTS t AS SELECT 1 AS i")
		s.exec(t, "INSERT INTO t VALUES (1)")
		s.exec(t, "CHECKPOINT")
		return !slices.ContainsFunc(mustStats(t, r).Slots, func(s Slot) bool { return !s.Lost })
	})
	s.exec(t, "SELECT pg_create_physical_replication_slot('fresh', true)")
	conn, _ := s.session(t)
	got, err := DropLostSlots(t.Context(), conn, []string{"away", "fresh", "gone"})
	must.Succeed(t, err)
	if diff := cmp.Diff([]string{"away"}, got); diff != "" {
		t.Errorf("dropped (-want +got):\n%s", diff)
	}
	var left []string
	for _, s := range mustStats(t, r).Slots {
		left = append(left, s.Name)
	}
	if diff := cmp.Diff([]string{"fresh", "other"}, left); diff != "" {
		t.Errorf("left (-want +got):\n%s", diff)
	}
}
