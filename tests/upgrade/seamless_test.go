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

func TestSeamlessUpgradeFromReleased(t *testing.T) { upgradeSeamlessly(t, released) }

// upgradeSeamlessly adds the assertions that depend on timing to those of TestReleased: no client sees
// an error, and status, members and events read as before.
func upgradeSeamlessly(t *testing.T, from release, settings ...string) {
	u := withPrograms(t)
	u.buildRelease(t, from)
	u.create(t, from.version)
	u.MustRun(t, "n1", append([]string{"config", "set", "--yes", "profile=steady"}, settings...)...)
	password, token := u.fill(t)
	commands := append([]string{"member list", "status", "events -n 0"}, storedState...)
	u.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		visitor, err := u.StartConnPerWriteWriter(t.Context(), u.NextID(), "n2")
		clustertest.Must(t, err)
		t.Cleanup(func() { visitor.Stop() })
		u.MustRun(t, "n1", "maintenance", "enter", "--reason", "new disks", "witness")
		var before map[string]any
		clustertest.Must(t, testbed.Until(within(t, wait), "status to report only the maintenance", func() error {
			before = u.facts(t, commands)
			if before["status.health"] != api.Degraded.String() || before["status.survives_loss_of_any_node"] != true {
				return fmt.Errorf("status is %v: %v", before["status.health"], before["status.verdict"])
			}
			for path, v := range before { // each command asks the nodes again, and one may answer late
				if v == "unreachable" {
					return fmt.Errorf("%s is %v", path, v)
				}
			}
			return nil
		}))
		u.upgradeKeeping(t, before, commands)
		u.RequireNoClientErrors(t, w)
		u.MustRun(t, "n1", "maintenance", "leave", "witness")
		u.useStoredState(t, password, token)
		u.RequireNoClientErrors(t, visitor)
		u.Writes = append(u.Writes, visitor.Stop()...)
	})
}
