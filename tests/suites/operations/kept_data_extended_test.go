//go:build full && extended

package operations

import (
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
	"pgha/tests/suites/pairs"
)

// TestKeptDataIsTheOnlyCopy loses the new primary while the former one is being rebuilt, and follows docs/incidents/kept-data.md.
func TestKeptDataIsTheOnlyCopy(t *testing.T) {
	c := clustertest.New(t, bin, clustertest.TolerantProfile)
	old := c.AwaitHealthy(t).Leader
	next := clustertest.OtherDataNode(old)
	onOld := func(script string) {
		_, err := c.Host(old).Run(timeoutCtx(t, waitTimeout), "sh", "-ec", script, clustertest.DataDir)
		clustertest.Must(t, err)
	}
	advises := func(words string) {
		s := c.AwaitStatus(t, old, "the advice "+words, func(s api.Status) bool { return strings.Contains(s.Next.String(), words) })
		t.Log(s.Next.String())
	}

	c.MustRun(t, old, "config", "set", "--yes", "async=on")
	c.AwaitStatus(t, old, "asynchronous replication", func(s api.Status) bool { return s.Promise.Mode == "async" })
	clustertest.Must(t, c.Lab.Cut(old, next))
	c.Query(t, old, "CREATE TABLE unreplicated AS SELECT 1")
	clustertest.Must(t, c.PowerOff(old))
	clustertest.Must(t, c.Lab.Heal(old, next))
	c.AwaitStatus(t, next, "a failover", func(s api.Status) bool { return s.Leader == next })
	clustertest.Must(t, c.Host(old).PowerOn(t.Context())) // without pgha, so that the breakpoint cannot miss the copy
	copying, err := lab.NewBreakpoint(c.Host(old).Path("/var/lib/pgha"), pairs.MidCopy("pg_basebackup"))
	clustertest.Must(t, err)
	t.Cleanup(func() { clustertest.Must(t, copying.Release()) })
	clustertest.Must(t, c.PowerOn(t.Context(), old))
	clustertest.AwaitTrue(t, "the middle of the copy", copying.Reached)
	clustertest.Must(t, c.PowerOff(next))
	clustertest.Must(t, copying.Release())
	advises("pgha help put-kept-data-back")
	c.MustRun(t, old, "help", "put-kept-data-back")

	clustertest.Must(t, c.Signal(old, syscall.SIGTERM))
	onOld(`mv -T --backup=numbered "$0".aside-* "$0"; rm -f "$0"/pgha_kept "$0".unfinished`)
	clustertest.Must(t, c.Run(t.Context(), old))
	advises("pgha failover --allow-data-loss " + old)
	c.MustRun(t, old, "failover", "--allow-data-loss", "--yes", old)
	c.CheckData(t, safety.LostCommits, old, "TABLE unreplicated", "1")

	clustertest.Must(t, c.PowerOn(t.Context(), next))
	c.AwaitHealthy(t)
	c.CheckData(t, safety.LostCommits, next, "TABLE unreplicated", "1", "--node", next)
}
