package databases

import (
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/postgres"
)

func TestIdleSlots(t *testing.T) {
	const disk = 100 << 30
	for name, c := range map[string]struct {
		slot postgres.Slot
		want string // "" for no error
	}{
		"one that is read":      {postgres.Slot{Name: "backup", Active: true, Retained: 50 << 30}, ""},
		"one that keeps little": {postgres.Slot{Name: "backup", Retained: 10 << 30}, ""},
		"one that nobody reads": {postgres.Slot{Name: "backup", Retained: 20 << 30},
			`pgha psql --node n1 -c "SELECT pg_drop_replication_slot('backup')"`},
		"a replica's logical one": {postgres.Slot{Name: "cdc", Plugin: "pgoutput", Database: "copy", Retained: 20 << 30}, ""},
		"a member's that is down": {postgres.Slot{Name: "n2", Retained: 20 << 30},
			"start n2, or if it is gone for good pgha member replace n2"},
	} {
		err := idleSlotsError("n1", []postgres.Slot{c.slot}, disk, []cluster.Member{{Name: "n1"}, {Name: "n2"}}, c.slot.Database != "copy")
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
	if err := idleSlotsError("n1", []postgres.Slot{{Name: "backup", Retained: 1}}, 0, nil, true); err != nil {
		t.Errorf("without knowing the disk: %v", err)
	}
}

func TestInvalidatedMemberSlots(t *testing.T) {
	members := []cluster.Member{{Name: "n-1", Role: cluster.RoleData}, {Name: "w", Role: cluster.RoleWitness}}
	for name, c := range map[string]struct {
		slot postgres.Slot
		want bool
	}{
		"a member's, given up":       {postgres.Slot{Name: "n_1", Lost: true}, true},
		"one that still holds WAL":   {postgres.Slot{Name: "n_1", Retained: 1 << 40}, false},
		"one that is in use":         {postgres.Slot{Name: "n_1", Lost: true, Active: true}, false},
		"a logical one":              {postgres.Slot{Name: "n_1", Plugin: "pgoutput", Lost: true}, false},
		"the operator's":             {postgres.Slot{Name: "backup", Lost: true}, false},
		"one that a witness has not": {postgres.Slot{Name: "w", Lost: true}, false},
	} {
		if got := invalidatedMemberSlots([]postgres.Slot{c.slot}, members); len(got) > 0 != c.want {
			t.Errorf("%s: dropped %q, want %v", name, got, c.want)
		}
	}
}
