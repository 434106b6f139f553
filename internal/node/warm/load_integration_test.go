//go:build integration || full

package warm

import (
	"os"
	"slices"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestLoadCachesOnlyTheListedPages(t *testing.T) {
	dir, err := os.MkdirTemp("/var/tmp", "pgha-warm") // /tmp may be a tmpfs, where reads cache nothing
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	want := bitmap{255, 0, 255, 0, 0, 0, 0, 255, 255}
	wait.Until(t, "exactly the listed pages are cached", func() bool { // the kernel may evict pages at any time
		writePages(t, dir, "base/1/2", 0)
		must.Succeed(t, os.Truncate(dir+"/base/1/2", 1000*pageSize))
		l := &loader{dataDir: dir, capacity: 1000, active: func() bool { return true }}
		_, err := l.load(t.Context(), []cachedFile{{"base/1/2", want}})
		must.Succeed(t, err)
		b, err := listCached(t.Context(), dir, nil, batchRequest{}, maxBatchFiles)
		must.Succeed(t, err)
		return l.found == 0 && len(b.Files) == 1 && slices.Equal(b.Files[0].Pages, want)
	})
}
