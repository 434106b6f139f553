package restore

import (
	"testing"

	"pgha/pgbackrest"
)

func TestRestoreFollowsSkippedTimelines(t *testing.T) {
	backup := pgbackrest.Backup{To: pgbackrest.Segment{Timeline: 1}, End: 50}
	for want, forks := range map[uint32]map[uint32]pgbackrest.Fork{
		12:  {11: {Parent: 1, At: 60}, 12: {Parent: 11, At: 70}},
		101: {2: {Parent: 1, At: 70}, 101: {Parent: 1, At: 60}}, // the lost side has failed over too
		1:   {11: {Parent: 1, At: 40}},                          // it left before the backup ended
	} {
		if got := (way{forks: forks}).follows(backup); got != want {
			t.Errorf("%v: timeline %d, want %d", forks, got, want)
		}
	}
}
