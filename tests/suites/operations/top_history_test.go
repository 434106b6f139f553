//go:build full

package operations

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/activity"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// awaitSample returns the time of a stored sample that shows the wait.
func (l lockWait) awaitSample(t *testing.T, c *clustertest.Cluster) string {
	t.Helper()
	started := time.Now()
	var sample *api.Top
	wait.Until(t, "a sample of the lock wait", func() bool {
		var history api.TopHistory
		clustertest.Decode(t, c.MustRun(t, l.replica, "top", "--at", "0s", "--node", l.primary, "--json"), &history)
		sample = history.Nodes[0].Sample
		return sample != nil && sample.At.After(started) && slices.ContainsFunc(sample.Sessions, func(s activity.Session) bool {
			return s.Depth > 0 && s.Wait == "Lock:advisory"
		})
	})
	return sample.At.Format(time.RFC3339Nano)
}

// checkHistoryAfterFailover examines a lock wait after the primary has lost power during it.
func checkHistoryAfterFailover(t *testing.T, c *clustertest.Cluster) {
	lock := startLockWait(t, c)
	at := lock.awaitSample(t, c)
	expect := func(args []string, wants ...string) {
		t.Helper()
		out := c.MustRun(t, lock.replica, append([]string{"top"}, args...)...)
		t.Log(out)
		for _, want := range wants {
			if !strings.Contains(out, want) {
				t.Errorf("pgha top %v lacks %q", args, want)
			}
		}
		if strings.Contains(out, "lock(7)") || strings.Contains(out, "--terminate") {
			t.Errorf("pgha top %v shows a literal, or a remedy for the past", args)
		}
	}
	must.Succeed(t, c.PowerOff(lock.primary))
	expect([]string{"--at", at}, lock.primary+": its samples are missing")
	c.AwaitStatus(t, lock.replica, "the failover", func(s api.Status) bool { return s.Leader == lock.replica })
	must.Succeed(t, c.PowerOn(t.Context(), lock.primary))
	c.AwaitHealthy(t)
	expect([]string{"--at", at}, lock.primary+" (primary)", "idle in transaction, blocks 1", "waits for "+lock.blockerPID, privateText)
	expect([]string{"--since", at}, "Lock:advisory", "SELECT pg_advisory_xact_lock(?)", "the busiest moment")
	expect([]string{"--since", "48h", "--until", "24h"}, "n1: no active session", "n2: no active session")
}
