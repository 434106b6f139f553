//go:build integration || full

package upgrade

import (
	"testing"

	"pgha/tests/clustertest"
)

var latestRelease = release{"6448e0e6", "v0.2.0-1855-g6448e0e6", "pgha/api.Version"}

// TestReleased upgrades a cluster of the released version under writes. The released binary creates all of its state. One cluster
// serves every assertion, because CPU time limits make test.
func TestReleased(t *testing.T) {
	u := newReleasedCluster(t, latestRelease, clustertest.TolerantProfile, "--floating="+floatingAddress)
	remote := u.addRemoteNode(t, latestRelease)
	stored := u.populateState(t)
	notifications := u.addNotifyTarget(t)
	backups := u.addBackups(t)
	floating := u.openFloatingSession(t)
	u.upgradeSeamlessly(t, stored, remote, floating, notifications, backups)
}
