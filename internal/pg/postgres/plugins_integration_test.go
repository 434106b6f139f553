//go:build integration || full

package postgres

import (
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

// Another spelling of a built-in plugin stands in for a third party's.
func TestBlockedSlotsAgreeWithServer(t *testing.T) {
	s := newServer(t)
	s.set(t, "wal_level = logical")
	s.ctl(t, "start")
	s.exec(t, `SELECT set_config(name, 'pgoutput, test_decoding.so', true) FROM pg_settings WHERE name = 'output_plugin_libraries';
		SELECT pg_create_logical_replication_slot('other', 'test_decoding.so'), pg_create_logical_replication_slot('usual', 'pgoutput')`)
	conn, _ := s.session(t)
	b, err := ReadBlockedSlots(t.Context(), conn)
	must.Succeed(t, err)
	if got := strings.Join(b.Slots, " "); got != "other (test_decoding.so)" {
		t.Errorf("blocked slots: %q", got)
	}
	if _, err := conn.Exec(t.Context(), "SELECT pg_logical_slot_peek_changes('other', NULL, NULL)"); (err != nil) != b.Enforced {
		t.Errorf("enforced: %t, but the consumer gets %v", b.Enforced, err)
	}
	if positions, err := LogicalSlotPositions(t.Context(), conn); err != nil || len(positions) != 2 || positions["usual"] == 0 {
		t.Errorf("positions: %v, %v", positions, err)
	}
	if b.Enforced {
		s.exec(t, "CREATE ROLE cdc; ALTER ROLE cdc SET output_plugin_libraries = pgoutput, 'test_decoding.so'")
		if b, err := ReadBlockedSlots(t.Context(), conn); err != nil || len(b.Slots) > 0 {
			t.Errorf("with the plugin allowed for a role: %v, %v", b.Slots, err)
		}
	}
}
