package warm

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func writePages(t *testing.T, dir, path string, pages int) {
	t.Helper()
	path = filepath.Join(dir, path)
	must.Succeed(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must.Succeed(t, os.WriteFile(path, make([]byte, pages*pageSize), 0o600))
}

func TestBatchesListEachRelationOnce(t *testing.T) {
	dir := t.TempDir()
	must.Succeed(t, os.Mkdir(dir+"/pg_tblspc", 0o700))
	must.Succeed(t, os.Symlink(t.TempDir(), dir+"/pg_tblspc/7"))
	must.Succeed(t, os.Symlink(dir+"/dropped", dir+"/pg_tblspc/8"))
	want := []string{"base/1/2", "base/1/2.1", "base/1/20", "base/1/2_vm", "base/10/1", "base/5/1", "global/3", "pg_tblspc/7/PG_15_2/5/9"}
	others := []string{"base/1/t3_4", "base/1/2_init", "base/pgsql_tmp/1", "global/pg_control", "pg_wal/0001", "pg_xact/0000"}
	for size := 1; size <= len(want)+1; size++ {
		wait.Until(t, "the batches list the relation files", func() bool { // the kernel may evict pages at any time
			for _, path := range slices.Concat(want, others) {
				writePages(t, dir, path, 1)
			}
			var got []string
			for after := ""; ; {
				b, err := listCached(t.Context(), dir, nil, batchRequest{After: after}, size)
				if err != nil || len(b.Files) > size {
					t.Fatalf("batch of %d: %v, %v", size, b, err)
				}
				for _, f := range b.Files {
					got = append(got, f.Path)
				}
				if after = b.Next; after == "" {
					return slices.Equal(got, want)
				}
			}
		})
	}
}

func TestLoadRefusesOtherFiles(t *testing.T) {
	l := &loader{dataDir: t.TempDir()}
	for _, path := range []string{"", "1", "/base/1/2", "../base/1/2", "base/1/../1/2", "base/1/2\n", "pg_wal/1", "global/pg_control"} {
		if _, err := l.load(t.Context(), []cachedFile{{Path: path}}); err == nil || !strings.Contains(err.Error(), "not a relation file") {
			t.Errorf("%q: %v", path, err)
		}
	}
}

func TestLoadSkipsDroppedAndTruncatedPages(t *testing.T) {
	l := &loader{dataDir: t.TempDir(), capacity: 100, active: func() bool { return true }}
	writePages(t, l.dataDir, "base/1/1", 0)
	writePages(t, l.dataDir, "base/1/2", 3)
	all := bitmap{255, 255}
	if _, err := l.load(t.Context(), []cachedFile{{"base/1/1", all}, {"base/9/9", all}, {"base/1/2", all}}); err != nil || l.wanted != 3 {
		t.Errorf("%d pages, %v; want 3", l.wanted, err)
	}
}

func TestLoadStopsAfterPromotion(t *testing.T) {
	l := &loader{dataDir: t.TempDir(), capacity: 100, active: func() bool { return false }}
	writePages(t, l.dataDir, "base/1/1", 0)
	must.Succeed(t, os.Truncate(l.dataDir+"/base/1/1", pageSize))
	if _, err := l.load(t.Context(), []cachedFile{{"base/1/1", bitmap{1}}}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestCachedPagesCountTowardsCapacity(t *testing.T) {
	l := &loader{capacity: 3}
	if got := l.selectMissing(bitmap{0b111101}, bitmap{0b110}, 0, 32); !slices.Equal(got, []int{0, 3}) || l.wanted != 5 || l.found != 1 {
		t.Errorf("missing %v, wanted %d, found %d", got, l.wanted, l.found)
	}
}

func TestThrottleRestoresIOPriority(t *testing.T) {
	runtime.LockOSThread() // the changed thread ends with the test
	const bestEffort = 2<<13 | 5
	_, _, _ = unix.Syscall(unix.SYS_IOPRIO_SET, ioprioThread, 0, bestEffort)
	_, release := newThrottle(false)
	during, _, _ := unix.Syscall(unix.SYS_IOPRIO_GET, ioprioThread, 0, 0)
	release()
	if after, _, _ := unix.Syscall(unix.SYS_IOPRIO_GET, ioprioThread, 0, 0); during != ioprioIdle || after != bestEffort {
		t.Errorf("priority %#x, then %#x", during, after)
	}
}
