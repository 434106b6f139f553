//go:build full && extended

package upgrade

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
)

var (
	// firstRelease stored format 1 and had no backups.
	firstRelease = release{"34696d4", "34696d4", "pgha/node.Version"}
	// secondRelease had backups, but no sites, floating address or notifications.
	secondRelease = release{"5a35754", "v0.2.0-1108-g5a35754", "pgha/api.Version"}
	// thirdRelease had no bypass, audit log or extension commands.
	thirdRelease = release{"6448e0e6", "v0.2.0-1855-g6448e0e6", "pgha/api.Version"}
	// fourthRelease had no findings, and its pooler needed a schema in each database.
	fourthRelease = release{"d7175009", "v0.4.0-2069-gd7175009", "pgha/api.Version"}
	// fifthRelease kept no records of operations, which ended with their command.
	fifthRelease = release{"1d38600a", "v0.5.0-2344-g1d38600a", "pgha/api.Version"}
)

func TestSeamlessUpgradeFromFirstRelease(t *testing.T) {
	u := newReleasedCluster(t, firstRelease)
	// Only the first release accepts a rule that matches no client. The stored rule must survive the upgrade.
	u.MustRun(t, "n1", "config", "set", "--yes", "profile=steady", "hba+=hostssl shop clerk 192.0.2.7/32 scram-sha-256")
	stored := u.populateState(t)
	u.upgradeSeamlessly(t, stored)
}

func TestSeamlessUpgradeFromSecondRelease(t *testing.T) {
	u := newReleasedCluster(t, secondRelease, clustertest.TolerantProfile)
	stored := u.populateState(t)
	backups := u.addBackups(t)
	u.upgradeSeamlessly(t, stored, backups)
}

func TestSeamlessUpgradeFromThirdRelease(t *testing.T) {
	u := newReleasedCluster(t, thirdRelease, clustertest.TolerantProfile, "--floating="+floatingAddress)
	remote := u.addRemoteNode(t, thirdRelease)
	stored := u.populateState(t)
	notifications := u.addNotifyTarget(t)
	backups := u.addBackups(t)
	floating := u.openFloatingSession(t)
	u.upgradeSeamlessly(t, stored, remote, floating, notifications, backups)
}

func TestSeamlessUpgradeFromFourthRelease(t *testing.T) {
	u := newReleasedCluster(t, fourthRelease, clustertest.TolerantProfile, "--floating="+floatingAddress)
	remote := u.addRemoteNode(t, fourthRelease)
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

func TestSeamlessUpgradeFromFifthRelease(t *testing.T) {
	u := newReleasedCluster(t, fifthRelease, clustertest.TolerantProfile, "--floating="+floatingAddress)
	remote := u.addRemoteNode(t, fifthRelease)
	stored := u.populateState(t)
	notifications := u.addNotifyTarget(t)
	extension := u.addExtension(t, stored)
	audit := u.enableAudit(t, stored)
	backups := u.addBackups(t)
	findings := u.addAcknowledgedFindings(t)
	floating := u.openFloatingSession(t)
	bypass := u.openBypassedSession(t)
	operations := u.mixUnrecordedOperations(fifthRelease)
	u.upgradeSeamlessly(t, stored, remote, floating, bypass, notifications, extension, audit, backups, findings, operations)
}

// mixUnrecordedOperations is mixOperations for a release that keeps no records of operations. The death of its command must still
// cancel the operation.
func (u *upgradeSuite) mixUnrecordedOperations(r release) feature {
	return feature{whileMixed: func(t *testing.T, old, upgraded string) {
		released := u.binaryPath(r.version)
		u.createUsersAcrossVersions(t, released, old, upgraded)
		_, err := u.Host(old).Run(timeoutContext(t, waitTimeout), bin, "operation")
		if err == nil || !strings.Contains(err.Error(), "older version") {
			t.Errorf("pgha operation against the released daemon: %v", err)
		}
		u.killCommandOfSideRestore(t, released, upgraded)
		u.awaitCanceledSideRestore(t, upgraded)
	}}
}

// addFindings leaves faults of the application that only the new version reports. They must not hold up the upgrade, the join or the
// first switchover. They are then acknowledged, which must outlast the second switchover.
func (u *upgradeSuite) addFindings(t *testing.T) feature {
	t.Helper()
	u.causeFindings(t)
	acknowledged := false
	return feature{
		afterUpgrade: func(t *testing.T) {
			u.awaitFindings(t, u.awaitNoFault(t).Leader, api.Degraded)
			u.AwaitFinding(t, "n1", "application", doctor.Warning, "tickets_id_seq", "bigint")
		},
		afterSwitchover: func(t *testing.T, primary string) {
			if !acknowledged {
				u.awaitFindings(t, primary, api.Degraded)
				u.acknowledgeFindings(t, primary)
				acknowledged = true
			}
			u.awaitFindings(t, primary, api.Healthy)
		},
	}
}
