//go:build integration || full

package upgrade

import (
	"testing"

	"pgha/tests/kit/clustertest"
)

var latestRelease = release{"8720704a", "v0.6.0-2582-g8720704a", "pgha/api.Version"}

// TestReleased upgrades a cluster of the released version under writes. The released binary creates all of its state. One cluster
// serves every assertion, because CPU time limits CI.
func TestReleased(t *testing.T) {
	u := newReleasedCluster(t, latestRelease, clustertest.TolerantProfile, "--floating="+floatingAddress)
	remote := u.addRemoteNode(t, latestRelease)
	stored := u.populateState(t)
	notifications := u.addNotifyTarget(t)
	extension := u.addExtension(t, stored)
	audit := u.enableAudit(t, stored)
	backups := u.addBackups(t)
	findings := u.addAcknowledgedFindings(t)
	floating := u.openFloatingSession(t)
	bypass := u.openBypassedSession(t)
	operations := u.mixOperations(latestRelease)
	u.upgradeSeamlessly(t, stored, remote, floating, bypass, notifications, extension, audit, backups, findings, operations)
}
