package pgdata

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pgha/tests/kit/must"
)

// writeOnlyWAL returns a directory that has nothing but pg_wal, with a recycled segment after the last one.
func writeOnlyWAL(t *testing.T, stream []byte) (dir string, files []string) {
	dir = t.TempDir()
	must.Succeed(t, os.Mkdir(dir+"/pg_wal", 0o700))
	for i, segment := range slices.Collect(slices.Chunk(slices.Concat(stream, stream[:testSegmentSize]), testSegmentSize)) {
		binary.NativeEndian.PutUint32(segment[32:], testSegmentSize)
		files = append(files, fmt.Sprintf("%s/pg_wal/00000001%016X", dir, i))
		must.Succeed(t, os.WriteFile(files[i], segment, 0o600))
	}
	return dir, files[:len(files)-1]
}

func TestRemainingWAL(t *testing.T) {
	for seed := range uint64(40) {
		stream, ends := randomWAL(rand.New(rand.NewPCG(seed, 2)))
		dir, files := writeOnlyWAL(t, stream)
		end := ends[len(ends)-1]
		if last, err := FindLastWAL(t.Context(), dir); err != nil || last.LSN != end || last.Timeline != 1 {
			t.Fatalf("seed %d: the WAL ends at %d, not at %+v: %v", seed, end, last, err)
		}
		for i := range files {
			run, err := FindWALAfter(t.Context(), dir, 1, uint64(i)*testSegmentSize, 1)
			if err != nil || run.LSN != end || !slices.Equal(run.Files, files[i:]) {
				t.Fatalf("seed %d, from file %d: the WAL ends at %d, not at %+v: %v", seed, i, end, run, err)
			}
		}
		for name, archive := range map[string][2]int{"complete": {1, len(stream)}, "on a later timeline": {2, 0}} {
			if run, err := FindWALAfter(t.Context(), dir, uint32(archive[0]), uint64(archive[1]), 1); err != nil || run.LSN != 0 {
				t.Fatalf("seed %d: an archive that is %s is continued by %+v: %v", seed, name, run, err)
			}
		}
		must.Succeed(t, os.Remove(files[1]))
		if run, err := FindWALAfter(t.Context(), dir, 1, 0, 1); err != nil || run.LSN > testSegmentSize {
			t.Fatalf("seed %d: %+v passes a gap: %v", seed, run, err)
		}
	}
}

func TestUnreadableWALHasNoKnownEnd(t *testing.T) {
	stream, _ := randomWAL(rand.New(rand.NewPCG(1, 2)))
	dir, files := writeOnlyWAL(t, stream)
	last := files[len(files)-1]
	must.Succeed(t, os.Remove(last))
	must.Succeed(t, os.Symlink(filepath.Base(last), last)) // a loop
	if run, err := FindLastWAL(t.Context(), dir); err == nil {
		t.Errorf("the WAL ends at %+v", run)
	}
}
