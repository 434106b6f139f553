package api

import (
	"cmp"
	"strings"
)

// Code names a kind of [Condition]. Scripts and alerts depend on the values, so they never change.
// docs/conditions.md describes each.
type Code string

// Codes that the status decides from the reports of all members.
const (
	CodeStateUnknown        Code = "state_unknown"
	CodeEtcdPartitioned     Code = "etcd_partitioned"
	CodeEtcdElection        Code = "etcd_election"
	CodeQuorumLost          Code = "quorum_lost"
	CodeNoPrimary           Code = "no_primary"
	CodePrimaryUnreachable  Code = "primary_unreachable"
	CodeGateShut            Code = "gate_shut"
	CodeStrictWritesWait    Code = "strict_writes_wait"
	CodeCommitsAtRisk       Code = "commits_at_risk"
	CodeCommitsMissing      Code = "commits_missing"
	CodeNodeLossUncovered   Code = "node_loss_uncovered"
	CodeMemberUnreachable   Code = "member_unreachable"
	CodeAddressLost         Code = "address_lost"
	CodePostgresStopped     Code = "postgres_stopped"
	CodeReplicaDiverged     Code = "replica_diverged"
	CodeReplicaNotStreaming Code = "replica_not_streaming"
	CodeReplicaNotInSync    Code = "replica_not_in_sync"
	CodeSiteLagging         Code = "site_lagging"
	CodeSiteMoveUnfinished  Code = "site_move_unfinished"
	CodeEtcdLinkDown        Code = "etcd_link_down"
	CodeEtcdOrphanMember    Code = "etcd_orphan_member"
	CodeSingleDataNode      Code = "single_data_node"
	CodeNoWitness           Code = "no_witness"
	CodeVotersPending       Code = "voters_pending"
	CodeEvenVoters          Code = "even_voters"
	CodeFailoverPaused      Code = "failover_paused"
	CodeMaintenance         Code = "maintenance"
	CodeRollingMaintenance  Code = "rolling_maintenance"
	CodeUpdatesFailed       Code = "updates_failed"
	CodeUpdatesIncomplete   Code = "updates_incomplete"
	CodeInspectionPending   Code = "inspection_pending"
	CodeDatabaseUninspected Code = "database_uninspected"
	CodeMixedVersions       Code = "mixed_versions"
	CodeUpgradeRolledBack   Code = "upgrade_rolled_back"
	CodeUpgradePending      Code = "upgrade_pending"
	CodePackagesPending     Code = "packages_pending"
	CodeSettingsPending     Code = "settings_pending"
	CodeRestoreRunning      Code = "restore_running"
	CodeMajorUpgrade        Code = "major_upgrade"
	CodeCAExpiring          Code = "ca_expiring"
	CodeCARotating          Code = "ca_rotating"
	CodeArchivingSuspended  Code = "archiving_suspended"
	CodeArchivingLate       Code = "archiving_late"
	CodeArchivingFillsDisk  Code = "archiving_fills_disk"
	CodeWALGap              Code = "wal_gap"
	CodeBackupDamaged       Code = "backup_damaged"
	CodeBackupOverdue       Code = "backup_overdue"
	CodeRestoreCheckFailed  Code = "restore_check_failed"
	CodeRecoveryKeyUnsaved  Code = "recovery_key_unsaved"
	CodeGenerationReplaced  Code = "generation_replaced"
	CodeDiskRolledBack      Code = "disk_rolled_back"
)

// Codes that a node decides from its own measurements.
const (
	CodeDiskLow              Code = "disk_low"
	CodeInodesLow            Code = "inodes_low"
	CodeCertificateExpiring  Code = "certificate_expiring"
	CodeEtcdAlarm            Code = "etcd_alarm"
	CodeFirewallUnconfirmed  Code = "firewall_unconfirmed"
	CodeProcessFailing       Code = "process_failing"
	CodeProcessStart         Code = "process_start"
	CodePortTaken            Code = "port_taken"
	CodeDependencyMissing    Code = "dependency_missing"
	CodeUnsafeSetting        Code = "unsafe_setting"
	CodeSettingReverted      Code = "setting_reverted"
	CodeInspectionFailed     Code = "inspection_failed"
	CodeReadOnly             Code = "read_only"
	CodeCommitWait           Code = "commit_wait"
	CodeReplayStalled        Code = "replay_stalled"
	CodeReplayBehind         Code = "replay_behind"
	CodeWraparound           Code = "wraparound"
	CodeConnectionsExhausted Code = "connections_exhausted"
	CodeChecksumFailures     Code = "checksum_failures"
	CodeSlotLost             Code = "slot_lost"
	CodeClientLogin          Code = "client_login"
	CodeServerFilesReplaced  Code = "server_files_replaced"
	CodeUnclassified         Code = "unclassified"
)

// Codes of daemon components. Each is active from a failed attempt until the next successful one.
const (
	CodeEtcd                 Code = "etcd"
	CodeEtcdData             Code = "etcd_data"
	CodeEtcdRestart          Code = "etcd_restart"
	CodeEtcdSpace            Code = "etcd_space"
	CodeEtcdCheckFile        Code = "etcd_check_file"
	CodeEtcdMismatchFile     Code = "etcd_mismatch_file"
	CodeQuorumWait           Code = "quorum_wait"
	CodeClusterState         Code = "cluster_state"
	CodeStateCache           Code = "state_cache"
	CodeMemberCache          Code = "member_cache"
	CodeMembership           Code = "membership"
	CodeMemberRoles          Code = "member_roles"
	CodeSourceAddress        Code = "source_address"
	CodeDailySnapshot        Code = "daily_snapshot"
	CodeGeneration           Code = "generation"
	CodeStartMark            Code = "start_mark"
	CodeFenced               Code = "fenced"
	CodeFencedFile           Code = "fenced_file"
	CodeFencedStop           Code = "fenced_stop"
	CodeRemoved              Code = "removed"
	CodeRemovedFile          Code = "removed_file"
	CodeRemovedStop          Code = "removed_stop"
	CodeGate                 Code = "gate"
	CodeGateWatch            Code = "gate_watch"
	CodeHeartbeat            Code = "heartbeat"
	CodeContact              Code = "contact"
	CodeContactFile          Code = "contact_file"
	CodePromotionHook        Code = "promotion_hook"
	CodeDemotion             Code = "demotion"
	CodeCancelGuard          Code = "cancel_guard"
	CodeSessionCleanup       Code = "session_cleanup"
	CodeCPU                  Code = "cpu"
	CodeHostEvent            Code = "host_event"
	CodePrimaryDisk          Code = "primary_disk"
	CodeDiskSwitchover       Code = "disk_switchover"
	CodeDiskFull             Code = "disk_full"
	CodePostgresAccess       Code = "postgres_access"
	CodePostgresLog          Code = "postgres_log"
	CodeHBA                  Code = "hba"
	CodeAlterSystem          Code = "alter_system"
	CodeBootstrap            Code = "bootstrap"
	CodeDataDirectory        Code = "data_directory"
	CodeReplica              Code = "replica"
	CodeDatabaseRoles        Code = "database_roles"
	CodeReplicationSlots     Code = "replication_slots"
	CodeReplicationClients   Code = "replication_clients"
	CodeLogicalSlots         Code = "logical_slots"
	CodeClientSlots          Code = "client_slots"
	CodeUnfinishedImport     Code = "unfinished_import"
	CodeUnloggedSequences    Code = "unlogged_sequences"
	CodePatroniConfiguration Code = "patroni_configuration"
	CodePatroniHeld          Code = "patroni_held"
	CodeHAProxyConfiguration Code = "haproxy_configuration"
	CodeHAProxyRouting       Code = "haproxy_routing"
	CodeFloatingAddress      Code = "floating_address"
	CodeDirectPort           Code = "direct_port"
	CodePooler               Code = "pooler"
	CodePoolerInstall        Code = "pooler_install"
	CodePoolerStop           Code = "pooler_stop"
	CodePoolerRole           Code = "pooler_role"
	CodePoolerQueue          Code = "pooler_queue"
	CodePoolerCancel         Code = "pooler_cancel"
	CodeFirewall             Code = "firewall"
	CodeFirewallWatch        Code = "firewall_watch"
	CodeFirewallDrift        Code = "firewall_drift"
	CodeOtherFirewall        Code = "other_firewall"
	CodeSSH                  Code = "ssh"
	CodeCA                   Code = "ca"
	CodeCertificates         Code = "certificates"
	CodeServerCert           Code = "server_certificate"
	CodeServerCertReload     Code = "server_certificate_reload"
	CodeRotation             Code = "rotation"
	CodeCredentials          Code = "credentials"
	CodeSharedSecrets        Code = "shared_secrets"
	CodeUnit                 Code = "unit"
	CodeBackups              Code = "backups"
	CodeBackupInstall        Code = "backup_install"
	CodeBackupSettings       Code = "backup_settings"
	CodeBackupIdentity       Code = "backup_identity"
	CodeBackupCopies         Code = "backup_copies"
	CodeBackupState          Code = "backup_state"
	CodeBackupHeartbeat      Code = "backup_heartbeat"
	CodeRecoveryBundle       Code = "recovery_bundle"
	CodeRestore              Code = "restore"
	CodeDataLayout           Code = "data_layout"
	CodeScratchServers       Code = "scratch_servers"
	CodeFormerData           Code = "former_data"
	CodeLogicalReplication   Code = "logical_replication"
	CodeMajorUpgradeNode     Code = "major_upgrade_node"
	CodeMajorUpgradeStep     Code = "major_upgrade_step"
	CodeMajorUpgradeAnalyze  Code = "major_upgrade_analyze"
)

// Severity returns the default severity of the code. Rules with several thresholds override it.
func (c Code) Severity() Severity {
	switch c {
	case CodeDatabaseUninspected, CodeUpgradePending, CodePackagesPending, CodeSettingsPending, CodeMajorUpgrade, CodeCARotating,
		CodeRecoveryKeyUnsaved, CodeRollingMaintenance, CodeUpdatesIncomplete:
		return SeverityNote
	case CodeEtcdElection, CodeQuorumLost, CodeNoPrimary, CodePrimaryUnreachable, CodeGateShut, CodeStrictWritesWait,
		CodeCommitsAtRisk, CodeCommitsMissing, CodeMemberUnreachable, CodeAddressLost, CodePostgresStopped, CodeReplicaDiverged,
		CodeBackupDamaged, CodeGenerationReplaced, CodeDiskRolledBack, CodeDiskLow, CodeInodesLow, CodeEtcdAlarm, CodeProcessFailing,
		CodePortTaken, CodeCommitWait, CodeConnectionsExhausted, CodeChecksumFailures, CodeSlotLost, CodeFenced, CodeRemoved,
		CodeDiskFull, CodeClientLogin, CodeServerFilesReplaced:
		return SeverityCritical
	}
	return SeverityWarning
}

// Title returns the name with which a component's messages begin. Unlike a label, it may change between versions.
func (c Code) Title() string { return cmp.Or(titles[c], c.Label()) }

// LabelTitle returns the title for a label. Any other text is returned unchanged.
func LabelTitle(label string) string {
	for code, title := range titles {
		if code.Label() == label {
			return title
		}
	}
	return label
}

var titles = map[Code]string{
	CodeEtcdCheckFile:    "etcd check file",
	CodeEtcdMismatchFile: "etcd mismatch file",
	CodeMemberCache:      "member list cache",
	CodeMemberRoles:      "member roles",
	CodeFenced:           "self-fencing",
	CodeFencedFile:       "self-fencing marker",
	CodeFencedStop:       "shutdown after self-fencing",
	CodeRemovedFile:      "removal marker",
	CodeRemovedStop:      "shutdown after removal",
	CodeGate:             "fencing gate",
	CodeGateWatch:        "fencing gate monitor",
	CodeHeartbeat:        "heartbeat process",
	CodeContact:          "heartbeats",
	CodeContactFile:      "heartbeat history",
	CodeSessionCleanup:   "session cleanup",
	CodeDiskSwitchover:   "switchover on low disk space",
	CodePostgresAccess:   "connection to PostgreSQL",
	CodePostgresLog:      "PostgreSQL log",
	CodeClientSlots:      "client replication slots",
	CodePoolerInstall:    "pooler installation",
	CodePoolerStop:       "pooler shutdown",
	CodePoolerRole:       "pooler role",
	CodePoolerQueue:      "pooler queue",
	CodePoolerCancel:     "pooler cancel relay",
	CodeBackupSettings:   "backup settings",
	CodeBackupCopies:     "local backup copies",
	CodeBackupState:      "cluster state backup",
	CodeDataLayout:       "data layout",
	CodeScratchServers:   "temporary instances",
	CodeFormerData:       "pre-restore data",
	CodeMajorUpgradeStep: "major upgrade step",
}

// Label identifies a component's problem. Labels cross versions: an upgrade stores those of
// the active problems, and is rolled back if the new version has a problem with another label.
func (c Code) Label() string { return cmp.Or(labels[c], strings.ReplaceAll(string(c), "_", " ")) }

var labels = map[Code]string{
	CodeEtcdCheckFile:       "tell Patroni whether etcd's data differs",
	CodeEtcdMismatchFile:    "note that etcd's data differs",
	CodeQuorumWait:          "quorum",
	CodeStateCache:          "last known state",
	CodeMemberCache:         "roster",
	CodeMemberRoles:         "members' roles",
	CodeFenced:              "service",
	CodeFencedFile:          "note that this node is out of service",
	CodeFencedStop:          "end of service",
	CodeRemovedFile:         "note that this node was removed",
	CodeRemovedStop:         "stop after the removal",
	CodeHeartbeat:           "heart",
	CodeContactFile:         "keep what was measured of contact",
	CodeCancelGuard:         "protection of cancelled commits",
	CodeSessionCleanup:      "end lost sessions",
	CodeCPU:                 "CPU",
	CodePrimaryDisk:         "disk",
	CodeDiskSwitchover:      "hand-over for want of disk",
	CodeDiskFull:            "PostgreSQL",
	CodePostgresAccess:      "PostgreSQL does not let pgha in",
	CodePostgresLog:         "PostgreSQL's log",
	CodeHBA:                 "pg_hba",
	CodeAlterSystem:         "ALTER SYSTEM",
	CodeClientSlots:         "clients' slots",
	CodePoolerInstall:       "pooler's installation",
	CodePoolerStop:          "pooler's end",
	CodePoolerRole:          "pooler's role",
	CodePoolerQueue:         "pooler's clients",
	CodePoolerCancel:        "pooler's cancel relay",
	CodeSSH:                 "SSH",
	CodeCA:                  "CA",
	CodeBackupInstall:       "installation of pgBackRest",
	CodeBackupSettings:      "backups' settings",
	CodeBackupIdentity:      "managed identity for backups",
	CodeBackupCopies:        "copies on the nodes' disks",
	CodeBackupState:         "cluster's state beside the backup",
	CodeBackupHeartbeat:     "heartbeat for backups",
	CodeDataLayout:          "parts of the database",
	CodeMajorUpgradeNode:    "upgrade of PostgreSQL",
	CodeMajorUpgradeStep:    "course of the upgrade",
	CodeMajorUpgradeAnalyze: "statistics after the upgrade",
}
