package deletion

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/diskuse"
	"pgha/internal/model/clocks"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
)

func TestDecideDeletionByAge(t *testing.T) {
	for _, tc := range []struct {
		name, backups string
		today         int
		clock         clocks.State
		want          string
	}{
		{"no backup", "", 9, clocks.Confirmed, ""},
		{"the window needs the oldest", "F1 F7 F8 F9", 9, clocks.Confirmed, ""},
		{"a later one covers the window", "F1 I2 F3 F5 F8 F9", 9, clocks.Confirmed, "F1 F3"},
		{"two stay at any age", "F1 F2 F3", 900, clocks.Confirmed, "F1"},
		{"damaged ones are not among the two", "F1 f2 f3 F4", 900, clocks.Confirmed, ""},
		{"a damaged one covers no window", "F1 f2 F8 F9", 9, clocks.Confirmed, ""},
		{"the newest is damaged", "F1 F2 F3 i9", 9, clocks.Confirmed, ""},
		{"a wrong clock", "F1 F2 I3 I4 F5 I6 I7", 7, clocks.Wrong, ""},
		{"two clocks differ", "F1 F2 I3 I4 F5 I6 I7", 7, clocks.Disputed, ""},
		{"the only clock jumps", "F1 F2 F3 F900", 900, clocks.Unconfirmed, ""},
		{"the only clock jumps back and forth", "F1 F2 I90 I2 I90 I2 I90 I2 I90 I2 F90", 90, clocks.Unconfirmed, ""},
		{"daily backups confirm the only clock", "F1 F2 I3 I4 F5 I6 I7", 7, clocks.Unconfirmed, "F1"},
		{"dated in the past", "F30 F1 F2 F31", 31, clocks.Confirmed, ""},
		{"dated in the future", "F1 F900 F8 F9", 9, clocks.Confirmed, ""},
		{"one from the future expires in its turn", "F1 F900 F3 F9", 9, clocks.Confirmed, "F1 F900"},
	} {
		d := Decide(Facts{backups: backuptest.ParseBackups(tc.backups), Retention: 3 * dates.Day, Now: onDay(tc.today),
			Clock: clocks.Verdict{State: tc.clock}})
		if strings.Join(d.fulls, " ") != tc.want || d.early || d.DiscardWAL {
			t.Errorf("%s: %+v, want %q", tc.name, d, tc.want)
		}
	}
}

func TestDecideDeletionForSpace(t *testing.T) {
	disk := func(free uint64, lowFor time.Duration) Pressure {
		return Pressure{diskuse.Space{Free: free * gb, Total: 100 * gb}, lowFor}
	}
	failedCheck := func(whole time.Time) pgbackrest.Evidence {
		return pgbackrest.Evidence{pgbackrest.SuspectPeriod(pgbackrest.FailedCheck, "", whole)}
	}
	truncated := pgbackrest.Evidence{pgbackrest.SuspectPeriod(pgbackrest.DamagedSource, "n1", onDay(9))}
	broken := pgbackrest.Evidence{{Cause: pgbackrest.DamagedBackup, Label: "F8"}}
	type facts = Facts
	for _, tc := range []struct {
		name, backups string
		facts
		want string
	}{
		{"no reason", "F1 F2 F3", facts{}, ""},
		{"as few as the next backup needs", "F1 I2 F3 F4", facts{Shortfall: 2 * gb}, "F1"},
		{"it needs two", "F1 F3 F4", facts{Shortfall: 2 * gb}, "F1 F3"},
		{"all would not suffice", "F1 F3 F4", facts{Shortfall: 3 * gb}, ""},
		{"their WAL counts", "F1 F3 F4", facts{Shortfall: 3 * gb, walBefore: map[string]int64{"F3": 2 * gb}}, "F1"},
		{"a protected backup keeps the WAL", "F1 f3 f4", facts{Shortfall: 3 * gb, walBefore: map[string]int64{"f4": 9 * gb}}, ""},
		{"the only full backup", "F1 I2", facts{Shortfall: 1}, ""},
		{"all are damaged", "f1 f2", facts{Shortfall: 1}, "f1"},
		{"the last good one", "F1 f2 f3", facts{Shortfall: 1}, "f2"},
		{"the base of the last good one", "f1 I2 f3", facts{Shortfall: 1}, ""},
		{"no restore check has passed", "F1 F8 F15", facts{Shortfall: 1, evidence: failedCheck(time.Time{})}, "F8"},
		{"one passed before the second", "F1 I3 F8 F15", facts{Shortfall: 1, evidence: failedCheck(onDay(4))}, "F8"},
		{"one passed after it", "F1 F8 F15", facts{Shortfall: 1, evidence: failedCheck(onDay(8))}, "F1"},
		{"the newest has damaged files", "F1 F8", facts{Shortfall: 1, evidence: broken}, ""},
		{"the oldest suspect has damaged files", "F8 F15 F16", facts{Shortfall: 2 * gb, evidence: slices.Concat(broken, truncated)}, ""},
		{"after the repair", "F8 F15", facts{Shortfall: 1, evidence: truncated.Dated(onDay(16))}, ""},
		{"after the next backup", "F8 F15 F17", facts{Shortfall: 1, evidence: truncated.Dated(onDay(16))}, "F8"},
		{"a truncated table", "F1 F8 F15 F16", facts{Shortfall: 2 * gb, evidence: truncated}, "F1 F15"},
		{"a suspect is dated before the damage", "F8 F15 F2", facts{Shortfall: 1, evidence: truncated}, "F15"},
		{"a spike", "F1 F2", facts{RepoDisk: disk(9, time.Minute), LastRepo: true}, ""},
		{"lasting pressure", "F1 F2", facts{RepoDisk: disk(9, time.Hour), LastRepo: true}, "F1"},
		{"low, with nothing to delete", "F1", facts{RepoDisk: disk(9, time.Hour), LastRepo: true}, ""},
		{"ample space at 88%", "F1 F2", facts{RepoDisk: disk(12, time.Hour), LastRepo: true}, ""},
		{"a backup goes before WAL", "F1 F2", facts{RepoDisk: disk(3, 0), LastRepo: true}, "F1"},
		{"WAL goes before the last good backup", "F1 f2", facts{RepoDisk: disk(3, 0), LastRepo: true}, "WAL"},
		{"another repository has room", "F1", facts{RepoDisk: disk(3, time.Hour)}, ""},
		{"a backlog with room", "", facts{WALDisk: disk(16, time.Hour), Backlog: 20 * gb}, ""},
		{"a backlog and a spike", "", facts{WALDisk: disk(14, time.Minute), Backlog: 20 * gb}, ""},
		{"a lasting backlog", "", facts{WALDisk: disk(14, time.Hour), Backlog: 20 * gb}, "WAL"},
		{"a backlog fills the disk", "", facts{WALDisk: disk(7, 0), Backlog: 20 * gb}, "WAL"},
		{"something else fills it", "", facts{WALDisk: disk(2, time.Hour), Backlog: gb}, ""},
		{"the disk cannot be read", "F1 F2", facts{Backlog: 20 * gb, LastRepo: true}, ""},
	} {
		tc.facts.backups = backuptest.ParseBackups(tc.backups)
		d := Decide(tc.facts)
		got := strings.Join(d.fulls, " ")
		if d.DiscardWAL {
			got += "WAL"
		}
		if got != tc.want || d.early != (len(d.fulls) > 0) {
			t.Errorf("%s: %+v, want %q", tc.name, d, tc.want)
		}
	}
	small := backuptest.ParseBackups("F1 F2")
	small[0].StoredSize = 4 << 20
	if d := Decide(facts{backups: small, RepoDisk: disk(1, time.Hour)}); len(d.fulls) > 0 {
		t.Errorf("a backup that frees almost nothing is deleted: %+v", d)
	}
}

func TestGoodBackupsSurviveAnyDates(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		labels := "F100"
		for _, n := range random.Perm(60)[:random.IntN(9)] {
			labels += " " + string("FFfIi"[random.IntN(5)]) + strconv.Itoa(n)
		}
		f := Facts{backups: backuptest.ParseBackups(labels), Retention: dates.Day, Now: onDay(random.IntN(120)),
			Clock: clocks.Verdict{State: clocks.State(random.IntN(4))}, Shortfall: random.Int64N(4) * gb}
		d := Decide(f)
		left := slices.DeleteFunc(slices.Clone(f.backups), func(b pgbackrest.Backup) bool { return slices.Contains(d.fulls, b.Label) })
		want := min(countGoodFulls(f.backups), minGoodFulls)
		if d.early {
			want = 1
		}
		if countGoodFulls(left) < want || slices.Contains(d.fulls, repository.SinceLastFull(f.backups)[0].Label) {
			t.Fatalf("of %s: %+v", labels, d)
		}
	}
}

func TestSpaceForBackup(t *testing.T) {
	backups := []pgbackrest.Backup{{Full: true, StoredSize: 400}, {StoredSize: 200}, {Full: true, StoredSize: 300}, {StoredSize: 100}}
	for _, tc := range []struct {
		count int
		full  bool
		want  int64
	}{{0, true, 1150}, {1, false, 460}, {4, true, 460}, {4, false, 230}} {
		if got := SpaceForBackup(1000, backups[:tc.count], tc.full); got != tc.want {
			t.Errorf("%+v: %d", tc, got)
		}
	}
}
