//go:build full && extended

package upgrade

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// A library that was set with patronictl under 0.4.0 must stay in effect, although Patroni no longer takes it from etcd.
func TestUpgradeKeepsParametersOfPatronictl(t *testing.T) {
	const patroniFile = "/var/lib/pgha/patroni/patroni.yml"
	u := newReleasedCluster(t, fourthRelease, clustertest.TolerantProfile)
	_, err := u.Host("n1").Run(timeoutContext(t, waitTimeout), "/usr/bin/patronictl", "-c", patroniFile, "edit-config", "--force",
		"-p", "session_preload_libraries=auto_explain")
	clustertest.Must(t, err)
	u.upgradeAllNodes(t)
	for _, host := range []string{"n1", "n2"} {
		clustertest.Must(t, testbed.Until(timeoutContext(t, waitTimeout), "Patroni to be restricted", func() error {
			text, err := os.ReadFile(u.Host(host).Path(patroniFile))
			if err == nil && !strings.Contains(string(text), "enforced: true") {
				return fmt.Errorf("%s still believes etcd", host)
			}
			return err
		}))
	}
	u.MustRun(t, "n1", "switchover")
	u.AwaitHealthy(t)
	if got := u.Query(t, "n1", "SHOW session_preload_libraries"); strings.TrimSpace(got) != "auto_explain" {
		t.Errorf("the new primary preloads %q", got)
	}
	if history := u.MustRun(t, "n1", "config", "history"); !strings.Contains(history, "session_preload_libraries") {
		t.Errorf("the history does not name the parameter:\n%s", history)
	}
}
