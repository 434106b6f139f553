package settings

import (
	"strings"
	"testing"

	"pgha/api"
)

// PostgreSQL does not start with a logical slot and less than wal_level=logical.
func TestCheckWALLevel(t *testing.T) {
	for _, c := range []struct {
		level string
		slots []string
		ok    bool
	}{
		{"", []string{"cdc"}, true}, // another parameter changes
		{"logical", []string{"cdc"}, true},
		{"replica", nil, true},
		{"replica", []string{"cdc", "other"}, false},
	} {
		err := checkWALLevel("n1", c.level, c.slots)
		if (err == nil) != c.ok || err != nil && !strings.Contains(err.Error(), "pg_drop_replication_slot('cdc')") {
			t.Errorf("wal_level=%s with %v: %v", c.level, c.slots, err)
		}
	}
}

// A setting must not drop a consumer's slot.
func TestCheckLogicalSlotConflict(t *testing.T) {
	logical := []string{"cdc"}
	if err := checkLogicalSlotConflict("n1", nil, []string{"barman", "cdc"}, logical); err == nil ||
		!strings.Contains(err.Error(), "slot cdc is a logical slot on n1") {
		t.Errorf("a slot of a reader's name: %v", err)
	}
	for _, before := range [][]string{nil, {"cdc"}} { // already configured slots are not checked
		if err := checkLogicalSlotConflict("n1", before, append(before, "barman"), logical); err != nil {
			t.Error(err)
		}
	}
}

func TestCheckCapacity(t *testing.T) {
	state := api.SettingsState{Slots: 5, Prepared: 2}
	for _, c := range []struct{ name, value, wantErr string }{
		{"max_replication_slots", "5", ""}, {"max_replication_slots", "4", "it has 5 replication slots"},
		{"max_prepared_transactions", "2", ""}, {"max_prepared_transactions", "0", "ROLLBACK PREPARED"}, {"work_mem", "1", ""},
	} {
		err := checkCapacity("n1", map[string]string{c.name: c.value}, state)
		if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s=%s: %v", c.name, c.value, err)
		}
	}
}
