package backup

import (
	"cmp"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgha/internal/pg/pgbackrest"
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

func TestLastGoodBackupIsProtected(t *testing.T) {
	// F is a full backup and I an incremental one; lower case means damaged. The label is the position.
	for _, tc := range []struct{ backups, protected, expendable string }{
		{"", "", ""}, {"FI", "", ""}, {"FF", "", "0"}, {"ff", "", "0"}, {"FfF", "", "0"},
		{"Ff", "0", ""}, {"Fff", "0", "1"}, {"FFf", "1", "0"}, {"fIf", "1 0", ""}, {"FFi", "1", "0"},
	} {
		var backups []pgbackrest.Backup
		for i, kind := range tc.backups {
			b := pgbackrest.Backup{Label: strconv.Itoa(i), Full: kind == 'F' || kind == 'f', Damaged: kind >= 'a', StoredSize: 100}
			if !b.Full {
				b.DependsOn = []string{sinceLastFull(backups)[0].Label}
			}
			backups = append(backups, b)
		}
		removed, _ := decideFreeSpace(50, 100, backups, true)
		if got := strings.Join(decideProtected(backups), " "); got != tc.protected || removed != tc.expendable {
			t.Errorf("%+v: protected %q, removed %q", tc, got, removed)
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
		if got := decideDue(schedule{}, backupHistory{lastFull: noon, lastBackup: noon, newTablespace: noon}, noon.Add(age)); got != want {
			t.Errorf("after %s: got %q, want %q", age, got, want)
		}
	}
}
