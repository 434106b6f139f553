//go:build full && extended

package slowdisk

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

func TestSlowReplayIsReported(t *testing.T) {
	const scatter = `DO $$ BEGIN FOR i IN 1..12000 LOOP UPDATE spread SET n = n + 1 WHERE id = 1 + i * 7919 % 12000; END LOOP; END $$`
	c := newCluster(t)
	c.MustRun(t, "n1", "config", "set", "--yes", "postgresql.checkpoint_timeout=1h", "postgresql.max_wal_size=2GB")
	// Each row has a page. Without a checkpoint there are no page images, so replay must read each page.
	c.Query(t, "n1", `CREATE TABLE spread (id int PRIMARY KEY, n int, pad char(500)) WITH (fillfactor = 10, autovacuum_enabled = off);
		INSERT INTO spread SELECT i, 0, '' FROM generate_series(1, 32000) i`)
	awaitSum := func(want string) {
		end := c.Query(t, "n1", "SELECT pg_current_wal_flush_lsn()")
		clustertest.AwaitTrue(t, "replay", func() bool {
			return c.Query(t, "n2", "SELECT pg_last_wal_replay_lsn() >= '"+end+"'", "--node", "n2") == "t"
		})
		if got := c.Query(t, "n2", "SELECT sum(n) FROM spread", "--node", "n2"); got != want {
			t.Fatalf("the replica has the sum %s, want %s", got, want)
		}
		c.AwaitHealthy(t)
	}
	awaitSum("0")
	clustertest.Must(t, c.Host("n2").EvictCache())
	limit(c, lab.DiskLimits{IOPS: 100, BytesPerSecond: 100e6}, "n2")
	c.Query(t, "n1", scatter)

	s := c.AwaitCondition(t, "n1", api.CodeReplayBehind, "n2")
	if text := s.Conditions.With(api.CodeReplayBehind)[0].Message; s.Health == api.Healthy || !strings.Contains(text, "by about") {
		t.Errorf("the cluster is %s with the warning %q", s.Health, text)
	}
	limit(c, lab.DiskLimits{}, "n2")
	awaitSum("12000")
}
