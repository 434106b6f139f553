package inventory

import (
	"strings"
	"testing"
	"time"
)

func TestDecideTablespaceLimits(t *testing.T) {
	at := func(second int) time.Time { return time.Time{}.Add(time.Duration(second) * time.Second) }
	for name, tc := range map[string]struct {
		oids                   [3]string // of backups from 10 to 12, 20 to 22 and 30 to 32
		created, from, pending int
	}{
		"in all backups":             {[3]string{"a", "a", "a"}, 5, 0, 0},
		"link made by a new replica": {[3]string{"a", "a", "a"}, 35, 0, 0},
		"after the newest backup":    {[3]string{}, 35, 0, 35},
		"during the newest backup":   {[3]string{}, 31, 0, 31},
		"between backups":            {[3]string{"", "a", "a"}, 15, 23, 0},
		"dropped before any backup":  {[3]string{}, 15, 23, 0},
		"dropped and never seen":     {[3]string{"", "b", ""}, 0, 23, 0},
		"one backed up, one not":     {[3]string{"", "", "b"}, 35, 33, 35},
	} {
		var backups []backupTablespaces
		for i, oids := range tc.oids {
			backups = append(backups, backupTablespaces{at(10*i + 10), at(10*i + 12), strings.Fields(oids)})
		}
		from, pending := decideTablespaceLimits(backups, map[string]time.Time{"a": at(tc.created)})
		if !from.Equal(at(tc.from)) || !pending.Equal(at(tc.pending)) {
			t.Errorf("%s: from %d, pending %d", name, from.Second(), pending.Second())
		}
	}
}
