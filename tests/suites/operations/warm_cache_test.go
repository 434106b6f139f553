//go:build full && extended

package operations

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/base/pagecache"
	"pgha/tests/kit/clustertest"
)

func TestWarmCache(t *testing.T) {
	c := clustertest.Shared(t, bin)
	primary := c.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	c.Query(t, primary, "SET synchronous_commit = remote_apply; "+
		"CREATE TABLE warm WITH (autovacuum_enabled = off) AS SELECT repeat('x', 1000) FROM generate_series(1, 8000)")
	path := c.Query(t, primary, "SELECT current_setting('data_directory') || '/' || pg_relation_filepath('warm')")
	// A restartpoint on the replica would cache the table by writing it.
	c.Query(t, primary, "CHECKPOINT")
	c.Query(t, primary, "SET synchronous_commit = remote_apply; COMMENT ON TABLE warm IS 'after the checkpoint'")
	_, err := c.Host(replica).RunAs(t.Context(), "postgres", "psql", "-c", "CHECKPOINT",
		"-h", c.Query(t, primary, "SELECT split_part(current_setting('unix_socket_directories'), ',', 1)"),
		"-p", c.Query(t, primary, "SHOW port"))
	clustertest.Must(t, err)

	evictFile(t, c.Host(replica).Path(path))
	c.AwaitStatus(t, primary, "the replica has cached the table", func(api.Status) bool {
		_, err := os.ReadFile(c.Host(primary).Path(path)) // the kernel may evict pages at any time
		clustertest.Must(t, err)
		return cachedShare(t, c.Host(replica).Path(path)) >= 0.9
	})
	c.Query(t, primary, "DROP TABLE warm")
}

func evictFile(t *testing.T, path string) {
	f, err := os.Open(path)
	clustertest.Must(t, err)
	defer f.Close()
	clustertest.Must(t, f.Sync())
	clustertest.Must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
}

func cachedShare(t *testing.T, path string) (share float64) {
	f, err := os.Open(path)
	clustertest.Must(t, err)
	defer f.Close()
	pages, err := pagecache.Resident(f)
	clustertest.Must(t, err)
	for _, page := range pages {
		share += float64(page&1) / float64(len(pages))
	}
	return share
}
