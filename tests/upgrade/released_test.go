//go:build integration || full

package upgrade

import (
	"testing"

	"pgha/tests/clustertest"
)

var latestRelease = release{"d7175009", "v0.4.0-2069-gd7175009", "pgha/api.Version"}

// TestReleased upgrades a cluster of the released version under writes. The released binary creates all of its state. One cluster
// serves every assertion, because CPU time limits make test.
func TestReleased(t *testing.T) {
	u := newReleasedCluster(t, latestRelease, clustertest.TolerantProfile, "--floating="+floatingAddress)
	remote := u.addRemoteNode(t, latestRelease)
	stored := u.populateState(t)
	notifications := u.addNotifyTarget(t)
	extension := u.addExtension(t, stored)
	audit := u.enableAudit(t, stored)
	backups := u.addBackups(t)
	findings := u.addFindings(t)
	floating := u.openFloatingSession(t)
	bypass := u.openBypassedSession(t)
	u.upgradeSeamlessly(t, stored, remote, floating, bypass, notifications, extension, audit, backups, findings)
}
