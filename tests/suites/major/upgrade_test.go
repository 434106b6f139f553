//go:build full

package major

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// TestMajorUpgrade upgrades PostgreSQL under writes, and then makes the upgraded replica the primary.
func TestMajorUpgrade(t *testing.T) {
	oldMajor, err := strconv.Atoi(oldVersion)
	clustertest.Must(t, err)
	c := newOldVersionCluster(t, clustertest.FixtureSettingsFor(oldMajor)...)
	fixture := clustertest.LoadFixture(t, c.Bed, bin)
	c.MustFail(t, "n1", []string{"upgrade", "postgres", "--yes", "--to", newVersion}, "COMMIT PREPARED")
	fixture.CommitPrepared(t)
	checkMajorVersion(t, c, oldVersion, "n1", "n2")
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
		_, err := c.Pgha(clustertest.Within(t, upgradeTimeout), "n1", "upgrade", "postgres", "--yes", "--to", newVersion)
		clustertest.Must(t, err)
	})
	checkMajorVersion(t, c, newVersion, "n1", "n2")
	resetUpgradeTraps(t, fixture)
	fixture.Check(t, safety.LostCommits, "n1")
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
		c.MustRun(t, "n1", "upgrade", "postgres", "--yes", "--finish")
		c.MustRun(t, "n1", "switchover", "--yes")
	})
	fixture.Check(t, safety.LostCommits, "n1")
}

// upgradeTimeout covers an entire upgrade, several phases of which take a minute.
const upgradeTimeout = 4 * clustertest.Timeout

func newOldVersionCluster(t *testing.T, settings ...string) *clustertest.Cluster {
	t.Helper()
	c := clustertest.NewEmpty(t, bin)
	c.Setup(t, func(t *testing.T) {
		defer hideNewVersion(t)()
		c.Settings = settings
		c.Create(t)
	})
	return c
}

// hideNewVersion hides the new version until unhide is called, because a cluster bootstraps with the newest installed version.
func hideNewVersion(t testing.TB) (unhide func()) {
	t.Helper()
	restoreOldVersion(t)
	binary := "/usr/lib/postgresql/" + newVersion + "/bin/postgres"
	hidden := binary + ".away"
	if err := os.Rename(binary, hidden); err != nil {
		t.Fatal(err)
	}
	return sync.OnceFunc(func() {
		if err := os.Rename(hidden, binary); err != nil {
			t.Error(err)
		}
	})
}

// restoreOldVersion brings back the packages that an earlier test has removed with --finish. All tests share one root file system.
func restoreOldVersion(t testing.TB) {
	t.Helper()
	if _, err := os.Stat("/usr/lib/postgresql/" + oldVersion + "/bin/postgres"); err == nil {
		return
	}
	for _, dir := range []string{"/usr/lib/postgresql/" + oldVersion, "/usr/share/postgresql/" + oldVersion, "/var/lib/dpkg"} {
		if out, err := exec.CommandContext(t.Context(), "cp", "-aT", "/mnt/original"+dir, dir).CombinedOutput(); err != nil {
			t.Fatalf("restore %s: %v: %s", dir, err, out)
		}
	}
}

func checkMajorVersion(t *testing.T, c *clustertest.Cluster, major string, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		if got := strings.TrimSpace(c.MustRun(t, host, "psql", "--node", host, "-XAtc", "SHOW server_version_num")); !strings.HasPrefix(got,
			major) {
			t.Errorf("%s runs %s, want %s", host, got, major)
		}
	}
}

func resetUpgradeTraps(t *testing.T, fixture *clustertest.Fixture) {
	t.Helper()
	// pg_upgrade recreates indexes and foreign keys as the superuser, an exception that SECURITY.md lists. The other traps stay set.
	fixture.Exec(t, "ALTER SEQUENCE traps.sprung_index RESTART; ALTER SEQUENCE traps.sprung_statistics RESTART")
}
