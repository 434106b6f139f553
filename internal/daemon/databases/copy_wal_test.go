package databases

import (
	"fmt"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/pg/postgres"
)

func TestWALNeedError(t *testing.T) {
	for need, want := range map[postgres.WALNeed]string{
		{}:                                 "<nil>",
		{Bytes: 1 << 40, Limit: -1}:        "<nil>",
		{Bytes: 400 << 20, Limit: 1 << 30}: "<nil>",
		{Bytes: 600 << 20, Limit: 1 << 30}: "max_slot_wal_keep_size = '2048MB'",
	} {
		if got := fmt.Sprint(walNeedError("n2", need)); !strings.Contains(got, want) {
			t.Errorf("%+v: got %q, want %q", need, got, want)
		}
	}
}

func TestOlderNodesRecognizeWALShortage(t *testing.T) {
	warning := walNeedError("n2", postgres.WALNeed{Bytes: 600 << 20, Limit: 1 << 30})
	if textOnly := api.CodeReplicationSlots.New(warning.Error(), ""); !textOnly.Involves("n2") {
		t.Errorf("%q lacks the phrase in api/legacy.go", warning)
	}
}
