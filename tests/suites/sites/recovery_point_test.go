//go:build full && extended

package sites

import (
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// TestRecoveryPoint follows the recovery point of r1 through a stalled WAL receiver, a cut link and a power loss.
func TestRecoveryPoint(t *testing.T) {
	c := newClusterWithReplica(t, 80*time.Millisecond)
	point := func(s api.Status) time.Time {
		if i := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == "r1" }); i >= 0 {
			return s.Members[i].RecoveryPoint
		}
		return time.Time{}
	}
	started := time.Now()
	s := c.AwaitStatus(t, "n1", "a current recovery point", func(s api.Status) bool {
		return s.Health == api.Healthy && point(s).After(started)
	})
	t.Logf("idle: %s old", s.At.Sub(point(s)))

	receiver, err := strconv.Atoi(c.Query(t, "r1", "SELECT pid FROM pg_stat_wal_receiver", "--node", "r1"))
	clustertest.Must(t, err)
	clustertest.Must(t, c.Host("r1").Kill(receiver, syscall.SIGSTOP))
	c.Query(t, "n1", "CREATE TABLE unreplicated ()")
	committed := time.Now()
	await := func(host, desc string, ok func(api.Status) bool) {
		t.Helper()
		s := c.AwaitStatus(t, host, desc, func(s api.Status) bool { return !point(s).IsZero() && ok(s) || point(s).After(committed) })
		if t.Logf("%s: %s\n%s\n%s", desc, s.Verdict, s.SitesText(), strings.Join(s.ToDo, "\n")); point(s).After(committed) {
			safety.LostCommits.Fatalf(t, "r1 lacks a commit of %s, but its recovery point is %s", committed, point(s))
		}
	}
	await("r1", "a stalled WAL receiver", func(s api.Status) bool { return s.At.Sub(committed) > 20*time.Second })
	cutLink(t, c)
	isSiteLost := func(s api.Status) bool { return strings.HasPrefix(s.Verdict, "site main does not answer") }
	await("r1", "a cut link", isSiteLost)
	clustertest.Must(t, c.PowerOff("r1"))
	clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), "r1"))
	await("r1", "a reboot", isSiteLost)
	await("n1", "a lagging site", func(s api.Status) bool { return s.Survives && s.Conditions.Has(api.CodeSiteLagging) })
	healLink(t, c)
	c.AwaitStatus(t, "n1", "a newer recovery point", func(s api.Status) bool { return point(s).After(committed) })
}
