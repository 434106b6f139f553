package restore

import (
	"testing"

	"pgha/pgbackrest"
)

func TestDecideOwn(t *testing.T) {
	fork := func(parent uint32, at uint64) pgbackrest.Fork { return pgbackrest.Fork{Parent: parent, At: at} }
	stored := pgbackrest.Archive{Forks: map[uint32]pgbackrest.Fork{2: fork(1, 10), 5: fork(4, 70)}}
	for _, tc := range []struct {
		name string
		own  map[uint32]pgbackrest.Fork
		want bool
	}{
		{"as it was left", map[uint32]pgbackrest.Fork{2: fork(1, 10), 3: fork(2, 20)}, true},
		{"a way back was cut off, and nobody was promoted since", map[uint32]pgbackrest.Fork{6: fork(3, 50)}, true},
		{"its history has got to the store", map[uint32]pgbackrest.Fork{5: fork(4, 70)}, true},
		{"another one has its number", map[uint32]pgbackrest.Fork{5: fork(3, 50)}, false},
	} {
		if got := decideOwn(3, tc.own, stored); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

// A way keeps to a timeline that can be told to PostgreSQL, whatever histories the store lacks.
func TestFollows(t *testing.T) {
	on := func(timeline uint32) pgbackrest.Backup {
		s := pgbackrest.Segment{Timeline: timeline}
		return pgbackrest.Backup{From: s, To: s}
	}
	forks := map[uint32]pgbackrest.Fork{4: {}, 5: {}, 7: {}}
	for _, tc := range []struct {
		name     string
		timeline uint32 // asked for
		begin    uint32
		want     uint32
		own      bool
	}{
		{"the newest that is known", 0, 3, 5, false},
		{"that of the backup", 0, 5, 5, true},
		{"it was left later, and was there before all backups", 3, 3, 3, true},
		{"a later one", 4, 3, 4, false},
	} {
		got := way{timeline: tc.timeline, forks: forks}.restore(on(tc.begin), target{})
		if got.Timeline != tc.want || got.Own != tc.own {
			t.Errorf("%s: timeline %d, its own: %v", tc.name, got.Timeline, got.Own)
		}
	}
}
