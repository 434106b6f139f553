package deletion

import (
	"slices"
	"strings"
	"testing"

	"pgha/internal/base/wal"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
)

func historyOf(timeline, parent uint32, lsn uint64) pgbackrest.Archive {
	return pgbackrest.Archive{Forks: map[uint32]wal.Fork{timeline: {Parent: parent, LSN: lsn}}}
}

func TestDecideNeeded(t *testing.T) {
	backups := backuptest.OnFirstTimeline("f1 F2 F3 F4 F5 F6")
	backups[3].To.Timeline, backups[4].To.Timeline = 2, 2
	backups[5].Archive = "17-2" // of an upgrade that was rolled back
	for _, tc := range []struct {
		name string
		lineage
		want string
	}{
		{"a failover", lineage{backuptest.TestArchive, 3, historyOf(2, 1, 35).Union(historyOf(3, 2, 55))}, "F5"},
		{"a restore", lineage{backuptest.TestArchive, 3, historyOf(3, 1, 25)}, "F2"},
		{"no primary tells the timeline", lineage{backuptest.TestArchive, 0, historyOf(3, 1, 25)}, "F2"},
		{"a backup on the timeline needs no history", lineage{archive: backuptest.TestArchive, timeline: 1}, "F3"},
		{"an unknown history", lineage{archive: backuptest.TestArchive, timeline: 3}, "F2 F4"},
		{"only another major version has a backup on the timeline", lineage{archive: "17-2", timeline: 2}, "F6"},
		{"the running major version has no backup", lineage{timeline: 1}, ""},
	} {
		if got := slices.Compact(decideNeeded(backups, tc.lineage)); strings.Join(got, " ") != tc.want {
			t.Errorf("%s: %v, want %s", tc.name, got, tc.want)
		}
	}
}
