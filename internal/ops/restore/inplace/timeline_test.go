package inplace

import (
	"testing"

	"pgha/internal/base/wal"
	"pgha/internal/pg/pgbackrest"
)

func TestDecideResumable(t *testing.T) {
	fork := func(parent uint32, at uint64) wal.Fork { return wal.Fork{Parent: parent, LSN: at} }
	stored := pgbackrest.Archive{Forks: map[uint32]wal.Fork{2: fork(1, 10), 5: fork(4, 70)}}
	for _, tc := range []struct {
		name  string
		local map[uint32]wal.Fork
		want  bool
	}{
		{"as it was left", map[uint32]wal.Fork{2: fork(1, 10), 3: fork(2, 20)}, true},
		{"a way back was cut off, and nobody was promoted since", map[uint32]wal.Fork{6: fork(3, 50)}, true},
		{"its history has got to the store", map[uint32]wal.Fork{5: fork(4, 70)}, true},
		{"another one has its number", map[uint32]wal.Fork{5: fork(3, 50)}, false},
	} {
		if got := decideResumable(3, tc.local, stored); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}
