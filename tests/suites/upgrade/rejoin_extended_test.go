//go:build full && extended

package upgrade

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// The released primary cannot say whether a database was copied, so the upgraded node must not be rewound.
func TestRejoinUnderReleasedPrimary(t *testing.T) {
	u := newReleasedCluster(t, latestRelease, clustertest.TolerantProfile)
	former := u.AwaitHealthy(t).Leader
	promoted := clustertest.OtherDataNode(former)
	clustertest.Must(t, u.PowerOff(former))
	u.AwaitStatus(t, promoted, "a failover", func(s api.Status) bool { return s.Leader == promoted && s.Health == api.Degraded })
	u.Query(t, promoted, "CREATE TABLE later AS SELECT 7 AS id")
	clustertest.Must(t, u.Host(former).PowerOn(t.Context()))
	u.install(t, former, bin)
	clustertest.Must(t, u.Run(t.Context(), former))
	u.AwaitStatus(t, promoted, "the rejoin", func(s api.Status) bool { return s.Survives })
	u.CheckData(t, safety.LostCommits, former, "TABLE later", "7", "--node", former)
	if events := u.MustRun(t, former, "events"); !strings.Contains(events, "older pgha") {
		t.Errorf("no event says why %s was copied:\n%s", former, events)
	}
}
