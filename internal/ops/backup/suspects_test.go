package backup

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/datacheck"
	"pgha/internal/pg/pgbackrest"
)

func TestDamageProtectsLastGoodBackup(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2026, 12, n, 0, 0, 0, 0, time.UTC) }
	backups := []pgbackrest.Backup{
		{Label: "a", Full: true, Stop: day(1)}, {Label: "a1", DependsOn: []string{"a"}, Stop: day(3)},
		{Label: "b", Full: true, Stop: day(8)}, {Label: "c", Full: true, Stop: day(15)},
	}
	truncated := api.DataState{Intact: day(9), Damage: []datacheck.Finding{{Fault: datacheck.MissingPages}}}
	if got := decideProtected(decideSuspects(backups, nil, truncated)); strings.Join(got, " ") != "b" {
		t.Errorf("with a truncated table on a node: protected %q", got)
	}
	for _, tc := range []struct {
		check                 *api.RestoreCheck
		protected, expendable string
	}{
		{&api.RestoreCheck{Problem: "x", Damaged: true}, "a", "b"},
		{&api.RestoreCheck{Problem: "x", Damaged: true, LastWhole: day(4)}, "a1 a", "b"},
		{&api.RestoreCheck{Problem: "x", Damaged: true, LastWhole: day(8)}, "b", "a"},
		{&api.RestoreCheck{Problem: "x", Damaged: true, LastWhole: day(16)}, "", "a"},
		{&api.RestoreCheck{Problem: "x", LastWhole: day(4)}, "", "a"},
		{nil, "", "a"},
	} {
		seen := decideSuspects(backups, tc.check)
		protected, expendable := strings.Join(decideProtected(seen), " "), decideExpendable(seen)
		if protected != tc.protected || expendable != tc.expendable {
			t.Errorf("%+v: protected %q, expendable %q", tc.check, protected, expendable)
		}
	}
}
