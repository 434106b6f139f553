package api

import (
	"strings"
	"testing"
	"time"
)

func TestWindowWithinReach(t *testing.T) {
	at := time.Date(2026, 12, 8, 12, 0, 0, 0, time.UTC)
	stored := &Backups{On: true, Disks: []string{"n1", "n2"}, From: at.Add(-2 * time.Hour), LastFull: &Backup{}}
	good := Repository{State: RepositoryRestorable, From: at.Add(-time.Hour), Until: at}
	for name, tc := range map[string]struct {
		n2         Repository // n1 does not answer
		hasPrimary bool
		from       time.Time
		want       string
	}{
		"a primary":   {Repository{}, true, stored.From, "from the disks of n2"},
		"not read":    {Repository{}, false, time.Time{}, "not known to be restorable"},
		"empty":       {Repository{State: RepositoryEmpty}, false, time.Time{}, "not restorable now"},
		"unreachable": {Repository{State: RepositoryUnreachable}, false, time.Time{}, "not restorable now"},
		"restorable":  {good, false, good.From, "archived by " + TargetTime(at) + ", from the disks of n2"},
	} {
		b := stored.Within(map[string]Report{"n2": {Repository: tc.n2}, "witness": {}}, tc.hasPrimary)
		line := b.Lines(at)[0]
		if !strings.Contains(line, tc.want) || !b.From.Equal(tc.from) || strings.Contains(line, "any time") != tc.hasPrimary {
			t.Errorf("%s: from %s: %s", name, b.From, line)
		}
	}
}
