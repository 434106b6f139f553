//go:build full && extended

package bootstrap

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
)

// TestFailoverWhileChecksumsDiffer loses a primary without checksums after its replica has got them. A rewind would damage it.
func TestFailoverWhileChecksumsDiffer(t *testing.T) {
	c := clustertest.New(t, bin)
	ctx := timeoutCtx(t, 10*time.Minute)
	other := c.AwaitHealthy(t).Leader
	plain := clustertest.OtherDataNode(other)
	dir := strings.TrimSpace(c.Query(t, plain, "SHOW data_directory"))
	must.Succeed(t, c.Signal(plain, syscall.SIGTERM))
	const disable = `/usr/lib/postgresql/$(cat $0/PG_VERSION)/bin/pg_checksums --disable $0`
	_, err := c.Host(plain).RunAs(ctx, "postgres", "/bin/sh", "-c", disable, dir)
	must.Succeed(t, err)
	must.Succeed(t, c.Bed.Run(ctx, plain))
	c.AwaitHealthy(t)
	c.MustRun(t, other, "switchover", plain)
	c.AwaitHealthy(t)
	c.Query(t, plain, "CREATE TABLE unchecked AS SELECT generate_series(1, 10000) AS id")
	c.Query(t, plain, "SELECT count(*) FROM unchecked; CHECKPOINT")
	c.Query(t, plain, "CREATE TABLE later ()") // the replica now has that checkpoint, so a rewind would not copy the table
	must.Succeed(t, c.PowerOff(plain))
	c.AwaitStatus(t, other, "the failover", func(s api.Status) bool { return s.Leader == other })
	must.Succeed(t, c.PowerOn(ctx, plain))
	c.AwaitHealthy(t)
	c.CheckData(t, safety.LostCommits, other, "SELECT count(*), current_setting('data_checksums') FROM unchecked", "10000|on",
		"--node", plain)
}
