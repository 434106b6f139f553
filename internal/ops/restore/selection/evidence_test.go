package selection

import (
	"strings"
	"testing"
	"time"

	"pgha/internal/pg/pgbackrest"
)

func TestWarningAboutWALOfDamagedPrimary(t *testing.T) {
	evidence := pgbackrest.Evidence{{Cause: pgbackrest.DamagedPrimary, Source: "n1", Since: 200, At: 300}}
	for name, c := range map[string]struct {
		backup int64
		until  time.Time
		warns  bool
	}{
		"the latest state":          {100, time.Time{}, true},
		"a time in the period":      {100, time.Unix(201, 0), true},
		"the last intact time":      {100, time.Unix(200, 999), false},
		"a backup after the repair": {300, time.Time{}, false},
	} {
		marked := evidence.Mark([]pgbackrest.Backup{{Source: "n2", Start: time.Unix(c.backup, 0), Stop: time.Unix(c.backup+1, 0)}})
		warning := Candidate{Backup: marked[0]}.DamageWarning(c.until)
		if strings.Contains(warning, "n1 lost pages") != c.warns || marked[0].IsSuspect() {
			t.Errorf("%s: %q, %+v", name, warning, marked[0])
		}
	}
}
