//go:build full

package upgrade

import (
	"fmt"
	"testing"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
)

// firstRelease stored format 1 and had no backups.
var firstRelease = release{"34696d4", "34696d4", "pgha/node.Version"}

func TestSeamlessUpgradeFromFirstRelease(t *testing.T) {
	// Only the first release accepts a rule that matches no client. The stored rule must survive the upgrade.
	upgradeSeamlessly(t, firstRelease, "hba+=hostssl shop clerk 192.0.2.7/32 scram-sha-256")
}

func TestSeamlessUpgradeFromReleased(t *testing.T) { upgradeSeamlessly(t, latestRelease) }

// upgradeSeamlessly extends TestReleased with timing-dependent assertions: no client sees an error, and status, members and
// events are unchanged.
func upgradeSeamlessly(t *testing.T, from release, settings ...string) {
	u := newUpgradeSuite(t)
	u.buildRelease(t, from)
	u.createCluster(t, from.version)
	u.MustRun(t, "n1", append([]string{"config", "set", "--yes", "profile=steady"}, settings...)...)
	password, token := u.populateState(t)
	commands := append([]string{"member list", "status", "events -n 0"}, storedStateCommands...)
	u.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		reconnectingWriter, err := u.StartConnPerWriteWriter(t.Context(), u.NextID(), "n2")
		clustertest.Must(t, err)
		t.Cleanup(func() { reconnectingWriter.Stop() })
		u.MustRun(t, "n1", "maintenance", "enter", "--reason", "new disks", "witness")
		var before map[string]any
		clustertest.Must(t, testbed.Until(timeoutContext(t, waitTimeout), "status to report only the maintenance", func() error {
			before = u.captureState(t, commands)
			if before["status.health"] != api.Degraded.String() || before["status.survives_loss_of_any_node"] != true {
				return fmt.Errorf("status is %v: %v", before["status.health"], before["status.verdict"])
			}
			for path, v := range before { // each command queries the nodes, and a node may answer late
				if v == "unreachable" {
					return fmt.Errorf("%s is %v", path, v)
				}
			}
			return nil
		}))
		u.upgradeAndCompareState(t, before, commands)
		u.RequireNoClientErrors(t, w)
		u.MustRun(t, "n1", "maintenance", "leave", "witness")
		u.checkStoredStateWorks(t, password, token)
		u.RequireNoClientErrors(t, reconnectingWriter)
		u.Writes = append(u.Writes, reconnectingWriter.Stop()...)
	})
}
