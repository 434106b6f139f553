package doctor

import (
	"maps"
	"slices"
	"testing"

	"pgha/api"
)

// conditionOfCheck has the main condition that reports the same fault as a check.
var conditionOfCheck = map[string]api.Code{
	"daemon":                api.CodeMemberUnreachable,
	"members":               api.CodeMemberUnreachable,
	"lost-data":             api.CodeDataMissing,
	"primary":               api.CodeNoPrimary,
	"quorum":                api.CodeQuorumLost,
	"cluster-size":          api.CodeNoWitness,
	"etcd-members":          api.CodeEtcdOrphanMember,
	"etcd-data":             api.CodeEtcdData,
	"proxy":                 api.CodeHAProxyRouting,
	"sync":                  api.CodeCommitsAtRisk,
	"timelines":             api.CodeReplicaDiverged,
	"paused":                api.CodeFailoverPaused,
	"maintenance":           api.CodeMaintenance,
	"gate":                  api.CodeGateShut,
	"version":               api.CodeMixedVersions,
	"postgres":              api.CodePostgresStopped,
	"ports":                 api.CodePortTaken,
	"processes":             api.CodeProcessFailing,
	"replication":           api.CodeReplicaNotStreaming,
	"slots":                 api.CodeSlotLost,
	"archiving":             api.CodeArchivingLate,
	"connections":           api.CodeConnectionsHigh,
	"lock-waits":            api.CodeLockQueue,
	"long-transactions":     api.CodeVacuumHeldBack,
	"prepared-transactions": api.CodeVacuumHeldBack,
	"wraparound":            api.CodeWraparound,
	"data":                  api.CodeDataDamaged,
	"checksums":             api.CodeChecksumFailures,
	"pg-hba":                api.CodeHBA,
	"passwords":             api.CodePasswordExpiring,
	"roles":                 api.CodeDatabaseRoles,
	"settings":              api.CodePatroniConfiguration,
	"data-settings":         api.CodeUnsafeSetting,
	"locales":               api.CodeDependencyMissing,
	"extensions":            api.CodeDependencyMissing,
	"collations":            api.CodeDependencyMissing,
	"openable":              api.CodeDependencyMissing,
	"read-only":             api.CodeReadOnly,
	"commit-wait":           api.CodeCommitWait,
	"replay":                api.CodeReplayStalled,
	"floating-ip":           api.CodeFloatingAddress,
	"backups":               api.CodeBackupOverdue,
	"backup-gaps":           api.CodeWALGap,
	"backup-checksums":      api.CodeBackupDamaged,
	"restore-check":         api.CodeRestoreCheckFailed,
	"firewall":              api.CodeFirewall,
	"firewall-trial":        api.CodeFirewallUnconfirmed,
	"other-firewalls":       api.CodeOtherFirewall,
	"clock-offset":          api.CodeClockWrong,
	"certificates":          api.CodeCertificateExpiring,
	"ca":                    api.CodeCAExpiring,
	"disk-space":            api.CodeDiskFilling,
	"next-start":            api.CodeStartBlocked,
	"disk-failed":           api.CodeDiskFailed,
	"disk-files":            api.CodeInodesLow,
	"etcd-size":             api.CodeEtcdAlarm,
	"replaced":              api.CodeServerFilesReplaced,
	"upgrade":               api.CodeUpgradeRolledBack,
	"snapshots":             api.CodeDailySnapshot,
}

// conditionOfEffect has the checks that find a risk or a cause. The condition begins only when harm follows.
var conditionOfEffect = map[string]api.Code{
	"starting":          api.CodeQuorumWait,
	"patroni-members":   api.CodeNodeLossUncovered,
	"network":           api.CodeMemberUnreachable,
	"backup-store":      api.CodeArchivingLate,
	"backup-room":       api.CodeBackupOverdue,
	"backup-key":        api.CodeArchivingLate,
	"clock-sync":        api.CodeClockWrong,
	"certificate-names": api.CodeCertificates,
	"disk-speed":        api.CodeCommitWait,
	"memory":            api.CodePostgresCrashes,
	"memory-size":       api.CodePostgresCrashes,
	"overcommit":        api.CodePostgresCrashes,
	"open-files":        api.CodeClientLogin,
	"remove-ipc":        api.CodeClientLogin,
	"programs":          api.CodeProcessStart,
	"kept-packages":     api.CodeProcessStart,
	"other-services":    api.CodePortTaken,
	"unit":              api.CodeMemberUnreachable,
	"config-file":       api.CodeMemberUnreachable,
	"temporary-disk":    api.CodeMemberUnreachable,
}

// checksWithoutCondition lists the other checks by the reason.
var checksWithoutCondition = map[string][]string{
	"it shows other conditions, or the state of doctor itself": {
		"application", "status", "problems", "unread",
	},
	"a message about it could not be delivered": {
		"notifications",
	},
	"it concerns speed or space": {
		"bypass", "load", "swap", "huge-pages", "backlog", "leftovers", "invalid-databases", "bloat", "vacuum-backlog", "duplicate-indexes",
	},
	"it concerns security or recovery, and stops no client": {
		"secrets", "rotation", "confinement", "hardening", "join-tokens", "security-updates", "postgres-updates", "end-of-life",
		"recovery-key",
	},
	"at worst it causes a failover, which is notified": {
		"latency", "contact", "host-events", "automatic-updates", "needrestart",
	},
	"it is a choice or a pending step of the operator": {
		"settings-restart", "settings-foreign", "log-language", "unit-changes", "versions", "reboot",
	},
	"only the clients know whether they need it": {
		"time-zones",
	},
}

// Only conditions are notified, so no operator would hear of an outage that only doctor knows.
func TestEveryCheckHasConditionOrReason(t *testing.T) {
	listed := map[string]int{}
	for _, table := range []map[string]api.Code{conditionOfCheck, conditionOfEffect} {
		for id, code := range table {
			listed[id]++
			if code.Severity() == api.SeverityNote {
				t.Errorf("%s: %s is a note, which is not notified", id, code)
			}
		}
	}
	for _, ids := range checksWithoutCondition {
		for _, id := range ids {
			listed[id]++
		}
	}
	for _, c := range Checks() {
		if listed[c.ID] != 1 {
			t.Errorf("%s is listed %d times: give it a condition if it can mean an outage, and otherwise a reason", c.ID, listed[c.ID])
		}
		delete(listed, c.ID)
	}
	if len(listed) > 0 {
		t.Errorf("these checks do not exist: %v", slices.Sorted(maps.Keys(listed)))
	}
}
