package settings

import (
	"strings"
	"testing"

	"pgha/api"
)

// PostgreSQL does not start with a logical slot and less than wal_level=logical.
func TestLevelForSlots(t *testing.T) {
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
		err := levelForSlots("n1", c.level, c.slots)
		if (err == nil) != c.ok || err != nil && !strings.Contains(err.Error(), "pg_drop_replication_slot('cdc')") {
			t.Errorf("wal_level=%s with %v: %v", c.level, c.slots, err)
		}
	}
}

// A setting must not take a reader's slot away.
func TestNotLogical(t *testing.T) {
	logical := []string{"cdc"}
	if err := notLogical("n1", nil, []string{"barman", "cdc"}, logical); err == nil || !strings.Contains(err.Error(), "slot cdc is a logical one on n1") {
		t.Errorf("a slot of a reader's name: %v", err)
	}
	for _, before := range [][]string{nil, {"cdc"}} { // what is set already is not this change's matter
		if err := notLogical("n1", before, append(before, "barman"), logical); err != nil {
			t.Error(err)
		}
	}
}

func TestRoomForKept(t *testing.T) {
	has := api.SettingsState{Slots: 5, Prepared: 2}
	for _, c := range []struct{ name, value, why string }{
		{"max_replication_slots", "5", ""}, {"max_replication_slots", "4", "it has 5 replication slots"},
		{"max_prepared_transactions", "2", ""}, {"max_prepared_transactions", "0", "ROLLBACK PREPARED"}, {"work_mem", "1", ""},
	} {
		err := roomForKept("n1", map[string]string{c.name: c.value}, has)
		if (err == nil) != (c.why == "") || err != nil && !strings.Contains(err.Error(), c.why) {
			t.Errorf("%s=%s: %v", c.name, c.value, err)
		}
	}
}
