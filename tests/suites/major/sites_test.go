//go:build full && extended

package major

import (
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestUpgradeWithRemoteNode upgrades a cluster with a second site, and then moves there and back.
func TestUpgradeWithRemoteNode(t *testing.T) {
	c := newOldVersionCluster(t)
	c.JoinSite(t, "n1", "r1", "west", 20*time.Millisecond)
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
		plan := strings.Join(strings.Fields(c.MustRun(t, "n1", "upgrade", "postgres", "--dry-run", "--to", newVersion)), " ")
		if !strings.Contains(plan, "n2 keeps its old data") || !strings.Contains(plan, "copied again to r1") {
			t.Errorf("the plan does not explain the roles of n2 and r1: %s", plan)
		}
		_, err := c.Pgha(clustertest.Within(t, upgradeTimeout), "n1", "upgrade", "postgres", "--yes", "--to", newVersion)
		clustertest.Must(t, err)
	})
	checkMajorVersion(t, c, newVersion, "n1", "n2", "r1")
	c.MustFail(t, "r1", []string{"site", "move", "--yes"}, "finish it first")
	c.MustRun(t, "n1", "upgrade", "postgres", "--yes", "--finish")
	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		c.MustRun(t, "r1", "site", "move", "--yes")
		c.AwaitCommit(t, w)
		c.MustRun(t, "n1", "site", "move", "--yes")
	})
}
