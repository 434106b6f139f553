package localrepo

import (
	"slices"
	"testing"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

func TestDecideMissingWAL(t *testing.T) {
	at := func(name string) wal.Segment {
		s, err := wal.ParseSegment(name)
		must.Succeed(t, err)
		return s
	}
	archive := func(names ...string) pgbackrest.Archive {
		a := pgbackrest.Archive{Segments: map[wal.Segment]time.Time{}, Forks: map[uint32]wal.Fork{}}
		for _, name := range names {
			a.Segments[at(name)] = time.Time{}
		}
		return a
	}
	src := archive("000000010000000000000001", "000000010000000000000002", "000000010000000000000003", "000000020000000000000003")
	src.Forks[2] = wal.Fork{Parent: 1}
	dst := archive("000000010000000000000002")
	backups := []pgbackrest.Backup{{From: at("000000010000000000000002")}}
	want := []string{"00000002.history", "000000010000000000000003", "000000020000000000000003"}
	if got := decideMissingWAL(src, dst, backups); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := decideMissingWAL(src, dst, nil); got != nil {
		t.Errorf("without a backup %v are missed", got)
	}
}
