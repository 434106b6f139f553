//go:build full && extended

package slowdisk

import (
	"fmt"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// newClusterWithDataDisks keeps etcd out of the queue of PostgreSQL's writes.
func newClusterWithDataDisks(t *testing.T) *clustertest.Cluster {
	t.Helper()
	c, ctx := clustertest.NewEmpty(t, bin, lab.CloudDisks), clustertest.Within(t, 2*clustertest.Timeout)
	for _, name := range []string{"n1", "n2", "witness"} {
		var options lab.HostOptions
		if name != "witness" {
			options.Volumes = []lab.Volume{{Path: "/var/lib/pgha/postgres", Bytes: 8 << 30}}
		}
		_, err := c.Lab.AddHost(ctx, name, options)
		clustertest.Must(t, err)
	}
	clustertest.Must(t, c.Bootstrap(ctx, "--profile", "wide"))
	c.AwaitHealthy(t)
	clustertest.Must(t, c.CreateApp(ctx, "n1"))
	return c
}

// The new primary has lost a write to pg_xact. Only a checkpoint confirms that, and this one takes longer than any time limit.
func TestRewindAwaitsSlowCheckpoint(t *testing.T) {
	const (
		megabytes = 90
		// A byte of pg_xact has four transactions. Later ones move its page out of use.
		skipTransactions = "DO $$ BEGIN FOR i IN 1..%d LOOP SET LOCAL synchronous_commit = off; PERFORM txid_current(); COMMIT; END LOOP; END $$"
		longCheckpoints  = "SELECT count(*) FROM pg_stat_activity WHERE query = 'CHECKPOINT' AND now() - query_start > '130 s'"
	)
	c := newClusterWithDataDisks(t)
	c.Query(t, "n1", "CREATE TABLE orders (id int) WITH (autovacuum_enabled = off)")
	loadPages(t, c, megabytes)
	c.Query(t, "n1", fmt.Sprintf(skipTransactions, 8))
	offset := c.Query(t, "n1", "WITH added AS (INSERT INTO orders VALUES (1)) SELECT txid_current() / 4")
	c.Query(t, "n1", fmt.Sprintf(skipTransactions, 70000))
	c.RelationFile(t, "n2", "pg_class") // both nodes write a checkpoint
	file := clustertest.DataDir + "/pg_xact/0000"
	runShell(t, c, "n2", "dd if=/dev/zero of="+file+" bs=1 seek="+offset+" count=1 conv=notrunc,fsync status=none")

	clustertest.Must(t, c.PowerOff("n1"))
	c.AwaitStatus(t, "n2", "a failover", func(s api.Status) bool { return s.Leader == "n2" && s.Health == api.Degraded })
	c.Query(t, "n2", "CHECKPOINT")
	c.Query(t, "n2", testbed.DirtyPages(megabytes))
	limit(c, lab.DiskLimits{BytesPerSecond: 500e3}, "n2")
	clustertest.Must(t, c.PowerOn(t.Context(), "n1"))
	clustertest.AwaitTrue(t, "a long checkpoint", func() bool {
		count, err := c.Pgha(t.Context(), "n2", "psql", "-XAtc", longCheckpoints)
		return err == nil && strings.TrimSpace(count) != "0" // a login can time out in the queue of this disk
	})
	limit(c, lab.DiskLimits{}, "n2")
	c.AwaitStatus(t, "n2", "the damage", func(s api.Status) bool { return strings.Contains(fmt.Sprint(s.Conditions), "pg_xact") })
	if runShell(t, c, "n1", "od -An -tx1 -N1 -j"+offset+" "+file) == "00" {
		safety.LostCommits.Fatalf(t, "the former primary has lost the commit too:\n%s", c.MustRun(t, "n2", "events"))
	}
}
