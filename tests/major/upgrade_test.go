//go:build full

package major

import (
	"os"
	"strings"
	"sync"
	"testing"

	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
	"pgha/tests/safety"
)

// TestMajorUpgrade upgrades PostgreSQL under writes, and then makes the upgraded replica the primary.
func TestMajorUpgrade(t *testing.T) {
	c := onOlder(t, clustertest.FixtureSettings()...)
	fixture := clustertest.LoadFixture(t, c.Bed, bin)
	c.MustFail(t, "n1", []string{"upgrade", "postgres", "--yes", "--to", to}, "COMMIT PREPARED")
	fixture.CommitPrepared(t)
	runs(t, c, from, "n1", "n2")
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
		_, err := c.Pgha(clustertest.Within(t, patience), "n1", "upgrade", "postgres", "--yes", "--to", to)
		clustertest.Must(t, err)
	})
	runs(t, c, to, "n1", "n2")
	fixture.Check(t, safety.LostCommits, "n1")
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
		c.MustRun(t, "n1", "upgrade", "postgres", "--yes", "--finish")
		c.MustRun(t, "n1", "switchover", "--yes")
	})
	fixture.Check(t, safety.LostCommits, "n1")
}

// patience is for a whole upgrade, of which there are several parts that take a minute.
const patience = 4 * clustertest.Timeout

// onOlder makes a cluster of the older version.
func onOlder(t *testing.T, settings ...string) *clustertest.Cluster {
	t.Helper()
	c := clustertest.NewEmpty(t, bin)
	c.Setup(t, func(t *testing.T) {
		defer withoutNewer(t)()
		c.Settings = settings
		c.Create(t)
	})
	return c
}

// withoutNewer hides the newer version until back is called: a cluster begins with the newest
// one that is installed.
func withoutNewer(t testing.TB) (back func()) {
	t.Helper()
	newer := "/usr/lib/postgresql/" + to + "/bin/postgres"
	away := newer + ".away"
	if err := os.Rename(newer, away); err != nil {
		t.Fatal(err)
	}
	return sync.OnceFunc(func() {
		if err := os.Rename(away, newer); err != nil {
			t.Error(err)
		}
	})
}

// runs checks which major version is on these hosts.
func runs(t *testing.T, c *clustertest.Cluster, major string, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		if got := strings.TrimSpace(c.MustRun(t, host, "psql", "--node", host, "-XAtc", "SHOW server_version_num")); !strings.HasPrefix(got, major) {
			t.Errorf("%s runs %s, want %s", host, got, major)
		}
	}
}
