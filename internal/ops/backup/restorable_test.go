package backup

import (
	"cmp"
	"strings"
	"testing"
	"time"
)

func TestFormerRepositories(t *testing.T) {
	for steps, want := range map[string]string{
		"off": "", "a": "", "a a": "", "a off": "a", "a off a": "", "a off b": "a", "a b c": "b a", "a b a": "b", "a b off": "b a",
		"disks a": "disks", "disks off": "disks", "disks a off disks": "a",
		"a disks b": "disks a", "a b c d e f g h i j": "i h g f e d c b",
	} {
		var v storedSettings
		for _, step := range strings.Fields(steps) {
			next := v
			if next.On = step != "off"; step == "disks" {
				next.Settings.Store, next.Disks = "", [localRepoCount]string{"n1", "n2"}
			} else if next.On {
				next.Settings.Store, next.Secrets.Key.Secret = step, step
			}
			next.Former = decideFormer(v, next)
			v = next
		}
		var got []string
		for _, l := range v.formerRepos() {
			if got = append(got, cmp.Or(l.Settings.Store, "disks")); l.Secrets.Key.Secret != l.Settings.Store {
				t.Errorf("%s: wrong key in %+v", steps, l)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %q", steps, got, want)
		}
	}
}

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

func TestBackupFollowsNewTablespace(t *testing.T) {
	noon := time.Date(2026, 12, 8, 12, 0, 0, 0, time.UTC)
	for age, want := range map[time.Duration]backupKind{time.Second: kindNone, tablespaceDelay: kindIncremental} {
		if got := decideDue(timetable{}, backupHistory{lastFull: noon, lastBackup: noon, newTablespace: noon}, noon.Add(age)); got != want {
			t.Errorf("after %s: got %q, want %q", age, got, want)
		}
	}
}
