package api

// Code names a kind of [Condition]. Scripts and alerts depend on the values, so they never change.
// Each has a row at the end of this file.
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
	CodeClockWrong          Code = "clock_wrong"
	CodeClockDisputed       Code = "clock_disputed"
	CodeClockDrift          Code = "clock_drift"
	CodePostgresStopped     Code = "postgres_stopped"
	CodePostgresBusy        Code = "postgres_busy"
	CodeDataMissing         Code = "data_missing"
	CodeDataBroken          Code = "data_broken"
	CodeDiskUnmounted       Code = "disk_unmounted"
	CodeEtcdDataLost        Code = "etcd_data_lost"
	CodeReplicaDiverged     Code = "replica_diverged"
	CodeReplicaNotStreaming Code = "replica_not_streaming"
	CodeReplicaNotInSync    Code = "replica_not_in_sync"
	CodeReplicaLagging      Code = "replica_lagging"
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
	CodeCommitsLost         Code = "commits_lost"
	CodeDataKept            Code = "data_kept"
	CodeDataDamaged         Code = "data_damaged"
	CodeBackupOverdue       Code = "backup_overdue"
	CodeBehindSchedule      Code = "behind_schedule"
	CodeRestoreCheckFailed  Code = "restore_check_failed"
	CodeRecoveryKeyUnsaved  Code = "recovery_key_unsaved"
	CodeGenerationReplaced  Code = "generation_replaced"
	CodeDiskRolledBack      Code = "disk_rolled_back"
)

// Codes that a node decides from its own measurements.
const (
	CodeDiskFailed           Code = "disk_failed"
	CodeDiskFilling          Code = "disk_filling"
	CodeDiskLow              Code = "disk_low"
	CodeInodesLow            Code = "inodes_low"
	CodeCertificateExpiring  Code = "certificate_expiring"
	CodeEtcdAlarm            Code = "etcd_alarm"
	CodeFirewallUnconfirmed  Code = "firewall_unconfirmed"
	CodeProcessFailing       Code = "process_failing"
	CodeProcessStart         Code = "process_start"
	CodePortTaken            Code = "port_taken"
	CodeContainerNetwork     Code = "container_network"
	CodePatroniUntested      Code = "patroni_untested"
	CodeDatabaseInvalid      Code = "database_invalid"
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
	CodeJobStuck             Code = "job_stuck"
	CodeJobFailing           Code = "job_failing"
	CodeUnclassified         Code = "unclassified"
)

// Codes of findings; see [ClassApplication].
const (
	CodeLockQueue          Code = "lock_queue"
	CodePostgresCrashes    Code = "postgres_crashes"
	CodeVacuumHeldBack     Code = "vacuum_held_back"
	CodeSequenceExhausted  Code = "sequence_exhausted"
	CodeInvalidIndex       Code = "invalid_index"
	CodeMultiXactMembers   Code = "multixact_members"
	CodeConnectionsHigh    Code = "connections_high"
	CodePasswordExpiring   Code = "password_expiring"
	CodeCronStopped        Code = "cron_stopped"
	CodeClientCertExpiring Code = "client_certificate_expiring"
	CodePoolerLogins       Code = "pooler_logins"
	CodePoolerStatements   Code = "pooler_statements"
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
	CodeStartBlocked         Code = "start_blocked"
	CodeTimelineHistory      Code = "timeline_history"
	CodePostgresDatabase     Code = "postgres_database"
	CodeDataDirectory        Code = "data_directory"
	CodeReplica              Code = "replica"
	CodeDatabaseRoles        Code = "database_roles"
	CodeReplicationSlots     Code = "replication_slots"
	CodeReplicationClients   Code = "replication_clients"
	CodeLogicalSlots         Code = "logical_slots"
	CodeSlotCopyStalled      Code = "slot_copy_stalled"
	CodeSlotPluginBlocked    Code = "slot_plugin_blocked"
	CodeClientSlots          Code = "client_slots"
	CodeUnfinishedImport     Code = "unfinished_import"
	CodeUnloggedSequences    Code = "unlogged_sequences"
	CodePatroniConfiguration Code = "patroni_configuration"
	CodePatroniHeld          Code = "patroni_held"
	CodePatroniPatches       Code = "patroni_patches"
	CodePatroniUnfit         Code = "patroni_unfit"
	CodeHAProxyConfiguration Code = "haproxy_configuration"
	CodeHAProxyRouting       Code = "haproxy_routing"
	CodePrimaryPath          Code = "primary_path"
	CodeBypass               Code = "bypass"
	CodeConnectionTracking   Code = "connection_tracking"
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
	CodeLDAP                 Code = "ldap"
	CodeServerCert           Code = "server_certificate"
	CodeServerCertReload     Code = "server_certificate_reload"
	CodeRotation             Code = "rotation"
	CodeCredentials          Code = "credentials"
	CodeUnsignedSettings     Code = "unsigned_settings"
	CodeSharedSecrets        Code = "shared_secrets"
	CodeUnit                 Code = "unit"
	CodeBackups              Code = "backups"
	CodeBackupInstall        Code = "backup_install"
	CodeBackupSettings       Code = "backup_settings"
	CodeBackupIdentity       Code = "backup_identity"
	CodeBackupCopies         Code = "backup_copies"
	CodeBackupReplica        Code = "backup_replica"
	CodeBackupState          Code = "backup_state"
	CodeBackupHeartbeat      Code = "backup_heartbeat"
	CodeRecoveryBundle       Code = "recovery_bundle"
	CodeRivalGeneration      Code = "rival_generation"
	CodeArchiveConflict      Code = "archive_conflict"
	CodeRestore              Code = "restore"
	CodeDataLayout           Code = "data_layout"
	CodeScratchServers       Code = "scratch_servers"
	CodeFormerData           Code = "former_data"
	CodeLogicalReplication   Code = "logical_replication"
	CodeMajorUpgradeNode     Code = "major_upgrade_node"
	CodeMajorUpgradeStep     Code = "major_upgrade_step"
	CodeMajorUpgradeAnalyze  Code = "major_upgrade_analyze"
)

var clusterCodes = []CodeInfo{
	warning(CodeStateUnknown, "this node cannot read the cluster's state, or its daemon does not answer").alerts("PghaEtcdNoLeader", "PghaNoPrimary"),
	warning(CodeEtcdPartitioned, "this node's etcd member is cut off from the leader").alerts("PghaEtcdNoLeader", "PghaNoPrimary"),
	critical(CodeEtcdElection, "etcd is electing a leader").outage().alerts("PghaEtcdNoLeader", "PghaNoPrimary"),
	critical(CodeQuorumLost, "no majority of the nodes that vote answers").outage().alerts("PghaEtcdNoLeader", "PghaNoPrimary"),
	critical(CodeNoPrimary, "there is no primary").outage().alerts("PghaNoPrimary"),
	critical(CodePrimaryUnreachable, "the primary does not answer this node").outage().alerts("PghaNoPrimary"),
	critical(CodeGateShut, "the primary runs, but its gate admits no writers").outage().alerts("PghaGateShut", "PghaNoPrimary"),
	critical(CodeStrictWritesWait, "strict mode blocks commits, because no replica is synchronous").outage().alerts("PghaWritesBlocked", "PghaNoPrimary"),
	critical(CodeCommitsAtRisk, "acknowledged commits may be on one disk only, although there are several data nodes").
		redundancy().alerts("PghaNoReplica", "PghaPromiseBroken", "PghaNoPrimary").check("sync"),
	critical(CodeCommitsMissing, "there is no primary, and the node lacks acknowledged commits").alerts("PghaNoPrimary"),
	warning(CodeNodeLossUncovered, "the loss of the node would stop writes").redundancy().alerts("PghaNodeLossNotCovered", "PghaPausedForLong"),
	critical(CodeMemberUnreachable, "pgha on the node does not answer: it is down, or [the path is broken](../incidents/unreachable-node.md)").
		restart().alerts("PghaNodeDown"),
	critical(CodeAddressLost, "the host no longer has the node's address").alerts("PghaNodeDown"),
	critical(CodeClockWrong, "the node's [clock](../incidents/wrong-clock.md) is more than a minute from the majority's").check("clock-offset"),
	critical(CodeClockDisputed, "clocks are more than a minute apart, and none has a majority").check("clock-offset"),
	note(CodeClockDrift, "the node's clock is more than 2 s from the median of all clocks").check("clock-offset").alerts("PghaClockOffset"),
	critical(CodePostgresStopped, "PostgreSQL does not run on the node").restart().alerts("PghaPostgresDown").check("postgres"),
	note(CodePostgresBusy, "a recovery, a shutdown, a rebuild, or a checkpoint that a session waits for has taken more than 10 s"),
	critical(CodeDataMissing, "the node's data directory holds no database, and no rebuild is under way").alerts("PghaPostgresDown"),
	critical(CodeDataBroken, "the node's data directory has lost a part without which it cannot start").alerts("PghaPostgresDown"),
	critical(CodeDiskUnmounted, "the disk that held the node's data is not mounted").alerts("PghaPostgresDown"),
	critical(CodeEtcdDataLost, "the data of the node's etcd member is missing or damaged"),
	critical(CodeReplicaDiverged, "the replica cannot follow the primary and needs a rebuild").alerts("PghaReplicaNotStreaming", "PghaPostgresDown").
		check("timelines"),
	warning(CodeReplicaNotStreaming, "the replica receives no WAL; the message has its last error").restart().alerts("PghaReplicaNotStreaming").
		check("replication"),
	warning(CodeReplicaNotInSync, "no replica is synchronous yet").restart().alerts("PghaPromiseBroken").check("sync"),
	note(CodeReplicaLagging, "a replica in the active site has yet to receive more than 256 MB of WAL").
		check("replication").alerts("PghaReplicaLags"),
	warning(CodeSiteLagging, "the recovery point of a remote replica is more than 60 s old").restart().alerts("PghaSiteLags").
		check("replication"),
	warning(CodeSiteMoveUnfinished, "the primary is outside the active site"),
	warning(CodeEtcdLinkDown, "the node's etcd member does not hear the leader").restart(),
	warning(CodeEtcdOrphanMember, "an etcd member (subject: its ID) belongs to no node"),
	warning(CodeSingleDataNode, "there is only one data node").alerts("PghaNoReplica", "PghaNodeLossNotCovered"),
	warning(CodeNoWitness, "automatic failover needs a third node").alerts("PghaNodeLossNotCovered"),
	warning(CodeVotersPending, "new nodes do not vote yet").restart().alerts("PghaNodeLossNotCovered"),
	warning(CodeEvenVoters, "an even number of nodes vote").alerts("PghaNodeLossNotCovered"),
	warning(CodeFailoverPaused, "automatic failover is paused").restart().check("paused").alerts("PghaPausedForLong"),
	warning(CodeMaintenance, "the node is in maintenance").restart().check("maintenance").alerts("PghaMaintenanceForLong"),
	note(CodeRollingMaintenance, "a [maintenance window](../guides/os-update.md#maintenance-window) or a rolling reboot is running"),
	warning(CodeUpdatesFailed, "that run has [failed](../guides/os-update.md#after-a-failure), and blocks further runs"),
	note(CodeUpdatesIncomplete, "that run has omitted a node or a required reboot"),
	warning(CodeInspectionPending, "pgha has not yet inspected the node's `settings` or `databases` (subject)").restart(),
	note(CodeDatabaseUninspected, "a database does not answer the inspection of its dependencies"),
	warning(CodeMixedVersions, "nodes run different versions of pgha").restart().check("version"),
	warning(CodeUpgradeRolledBack, "a new version of pgha failed on the node"),
	note(CodeUpgradePending, "the installed version of pgha (subject) is not the running one"),
	note(CodePackagesPending, "updated programs wait for a restart").alerts("PghaRestartPending"),
	note(CodeSettingsPending, "changed settings wait for a restart").alerts("PghaRestartPending"),
	warning(CodeRestoreRunning, "a restore has not finished; critical while clients are refused").
		or(SeverityCritical).restart().alerts("PghaNoPrimary"),
	note(CodeMajorUpgrade, "a major upgrade runs, or its old data is still kept; critical while clients wait").
		or(SeverityCritical).restart().alerts("PghaNoPrimary"),
	warning(CodeCAExpiring, "the CA expires within a year; a warning in the last 90 days").or(SeverityNote).alerts("PghaCAExpires"),
	note(CodeCARotating, "a rotation of the CA has not finished"),
	warning(CodeArchivingSuspended, "WAL is deleted without being archived, because a disk was nearly full"),
	warning(CodeArchivingLate, "WAL has waited more than 10 minutes to be archived").alerts("PghaArchiveBehind").check("archiving"),
	critical(CodeArchivingFillsDisk, "unarchived WAL is filling the disk").alerts("PghaBackupDiskFills").check("archiving"),
	warning(CodeWALGap, "a range of WAL (subject) is missing in the repository").alerts("PghaBackupGap"),
	critical(CodeBackupDamaged, "a backup (subject) has page checksum errors").check("backup-checksums"),
	critical(CodeCommitsLost, "the primary has lost commits that [a replica (subject) still has](../incidents/kept-data.md)").check("data"),
	note(CodeDataKept, "data that the primary may lack was [moved aside](../incidents/kept-data.md)"),
	critical(CodeDataDamaged, "a node has [damaged or missing pages](../incidents/damaged-data.md)").check("data"),
	warning(CodeBackupOverdue, "the last backup is older than 26 hours plus the duration of a full one").alerts("PghaBackupOld"),
	note(CodeBehindSchedule, "scheduled work (subject) takes longer than its interval"),
	warning(CodeRestoreCheckFailed, "the last restore check failed").alerts("PghaRestoreCheckFailed"),
	note(CodeRecoveryKeyUnsaved, "the current recovery key was never shown"),
	critical(CodeGenerationReplaced, "the cluster was recovered without this node"),
	critical(CodeDiskRolledBack, "the node's disk was reverted to a VM snapshot or an older backup"),
}

var nodeCodes = []CodeInfo{
	critical(CodeDiskFailed, "a file system returns I/O errors or is read-only").label("failed disk").check("disk-failed"),
	warning(CodeDiskFilling, "a file system (subject) is 80% full, and has less than 10 GB or 12 hours left").
		alerts("PghaDiskFull", "PghaDiskWillFill"),
	critical(CodeDiskLow, "less than 5% of a file system is free").alerts("PghaDiskFull"),
	critical(CodeInodesLow, "less than 2% of the data disk's inodes are free").check("disk-files").alerts("PghaWritesBlocked"),
	warning(CodeCertificateExpiring, "a certificate (subject) expires within 15 days; critical once expired").
		or(SeverityCritical).check("certificates").alerts("PghaCertificateExpires"),
	critical(CodeEtcdAlarm, "etcd has raised an alarm (subject)").check("etcd-size"),
	warning(CodeFirewallUnconfirmed, "a firewall change waits for confirmation").alerts("PghaFirewallUnconfirmed").
		check("firewall-trial"),
	critical(CodeProcessFailing, "a supervised program (subject) keeps exiting").alerts("PghaChildRestarts", "PghaProxyDown"),
	warning(CodeProcessStart, "a supervised program (subject) cannot be started or adopted").alerts("PghaProxyDown"),
	critical(CodeStartBlocked, "pgha or PostgreSQL (subject) runs, but [would not start again](../incidents/broken-host.md#the-next-start)").check("next-start"),
	critical(CodePortTaken, "another program holds a port of the node").check("ports"),
	note(CodeContainerNetwork,
		"[containers](../guides/networks.md#containers) in a network (subject) of a data node cannot reach the database through their own host").application(),
	note(CodePatroniUntested, "the installed Patroni is [newer than the tested versions](../guides/upgrade-postgres.md#a-new-patroni)"),
	note(CodeDatabaseInvalid, "an interrupted `DROP DATABASE` has left a database that can only be dropped").check("invalid-databases"),
	warning(CodeDependencyMissing, "the host lacks a locale, library or similar (subject); critical if a database would fail there").
		or(SeverityCritical).check("extensions"),
	warning(CodeUnsafeSetting, "a setting (subject) endangers commits or pgha; critical if all commits are affected").
		or(SeverityCritical).check("data-settings").alerts("PghaSettingLosesCommits", "PghaRoleLosesCommits"),
	warning(CodeSettingReverted, "pgha has just reverted an `ALTER SYSTEM` setting (subject)").check("data-settings"),
	warning(CodeInspectionFailed, "PostgreSQL's settings cannot be read"),
	warning(CodeReadOnly, "transactions are read-only by default; critical on the primary").
		or(SeverityCritical).check("read-only").alerts("PghaWritesBlocked"),
	critical(CodeCommitWait, "a commit has waited 10 seconds for a synchronous replica").check("commit-wait").alerts("PghaWritesBlocked"),
	warning(CodeReplayStalled, "WAL replay does not advance").check("replay").alerts("PghaReplicaLags"),
	warning(CodeReplayBehind, "WAL replay is paused, would delay a failover by 10 seconds, or is more than 1 GB behind").restart().alerts("PghaReplicaLags").
		check("replay"),
	warning(CodeWraparound, "the transaction or multixact ID age exceeds 1 billion; critical above 1.6 billion").
		or(SeverityCritical).check("wraparound").alerts("PghaWraparound", "PghaWraparoundNear"),
	critical(CodeConnectionsExhausted, "95% of the connection slots are in use").check("connections").alerts("PghaWritesBlocked"),
	critical(CodeChecksumFailures, "PostgreSQL has counted page checksum failures, and no verification has found the data intact since").check("checksums").alerts("PghaChecksumFailure"),
	critical(CodeSlotLost, "a replication slot has lost required WAL").check("slots"),
	critical(CodeClientLogin, "three [test sessions](status.md#test-sessions) in a row have failed in a database; the message has the server's error"),
	critical(CodeServerFilesReplaced, "the running PostgreSQL cannot load a library that a package has replaced").restart(),
	warning(CodeJobStuck, "a [periodic job](#periodic-jobs) (subject) has made no progress for 15 minutes"),
	warning(CodeJobFailing, "a [periodic job](#periodic-jobs) (subject) has failed for 15 minutes; the message has its last error"),
	warning(CodeUnclassified, "an older version of pgha reported a line without a code"),
}

var applicationCodes = []CodeInfo{
	finding(CodeLockQueue, "sessions have waited a minute for a lock; the message names the first blocker").check("lock-waits"),
	finding(CodePostgresCrashes, "PostgreSQL has crashed at least three times within an hour; each crash ends all sessions"),
	finding(CodeVacuumHeldBack, "a transaction, a replica's reader, a slot or a temporary table has held back vacuum for long").
		check("long-transactions").alerts("PghaLongTransaction"),
	finding(CodeSequenceExhausted, "a sequence, or an integer column that takes its values, is past 75% of its range").or(SeverityCritical),
	finding(CodeInvalidIndex, "an index is invalid and is not being built; a unique one may admit duplicates").or(SeverityCritical),
	finding(CodeMultiXactMembers, "the space for multixact members is running out").or(SeverityCritical),
	finding(CodeConnectionsHigh, "85% of the connection slots are in use; the message names the largest user").check("connections").
		alerts("PghaConnectionsNearLimit"),
	finding(CodePasswordExpiring, "the password of a user (subject) that has sessions expires within a week, or has expired"),
	finding(CodeClientCertExpiring,
		"the last [client certificate](../guides/users.md#client-certificates) of a user (subject) expires soon, or has expired"),
	finding(CodeCronStopped, "the scheduler of [pg_cron](../guides/extensions.md#pg_cron) has not run on the primary for a minute"),
	finding(CodePoolerLogins,
		"the connection limit of the database `postgres` is nearly used up, which [blocks pooled logins](../guides/pooler.md#objects-created-in-your-databases)"),
	finding(CodePoolerStatements,
		"statements of a user (subject) fail because they rely on state that [the pooler](../guides/pooler.md#restrictions-for-applications) does not keep"),
}

// The meaning of a component's code continues "the node fails at".
var componentCodes = []CodeInfo{
	warning(CodeEtcd, "running the etcd member"),
	warning(CodeEtcdData, "comparing etcd's data, which differs between members; critical on the member that differs from the majority").
		or(SeverityCritical).check("etcd-data"),
	warning(CodeEtcdRestart, "restarting the etcd member"),
	warning(CodeEtcdSpace, "reclaiming space in etcd").alerts("PghaEtcdNearQuota"),
	warning(CodeEtcdCheckFile, "passing the result of the etcd comparison to Patroni").label("tell Patroni whether etcd's data differs").title("etcd check file"),
	warning(CodeEtcdMismatchFile, "saving that result").label("note that etcd's data differs").title("etcd mismatch file"),
	warning(CodeQuorumWait, "reaching a quorum after a start").label("quorum").alerts("PghaEtcdNoLeader"),
	warning(CodeClusterState, "reading the cluster's state").alerts("PghaEtcdNoLeader"),
	warning(CodeStateCache, "reading the last known state from disk").label("last known state"),
	warning(CodeMemberCache, "reading the node list from disk").label("roster").title("member list cache"),
	warning(CodeMembership, "maintaining etcd's membership"),
	warning(CodeMemberRoles, "verifying the roles in the node list").label("members' roles").title("member roles"),
	warning(CodeSourceAddress, "reaching other nodes from the node's own address"),
	warning(CodeDailySnapshot, "the daily snapshot of etcd"),
	warning(CodeGeneration, "following the cluster's generation"),
	warning(CodeStartMark, "saving the counter that detects a reverted disk"),
	critical(CodeFenced, "serving: the node has taken itself out of service").label("service").title("self-fencing"),
	warning(CodeFencedFile, "saving that state").label("note that this node is out of service").title("self-fencing marker"),
	warning(CodeFencedStop, "stopping the programs of a node that is out of service").label("end of service").title("shutdown after self-fencing"),
	critical(CodeRemoved, "serving: the node was removed from the cluster"),
	warning(CodeRemovedFile, "saving that state").label("note that this node was removed").title("removal marker"),
	warning(CodeRemovedStop, "stopping the programs of a removed node").label("stop after the removal").title("shutdown after removal"),
	warning(CodeGate, "operating the gate").title("fencing gate"),
	warning(CodeGateWatch, "watching the gate's kernel rules").title("fencing gate monitor"),
	warning(CodeHeartbeat, "running the heartbeat process").label("heart").title("heartbeat process"),
	warning(CodeContact, "configuring heartbeats between nodes").title("heartbeats"),
	warning(CodeContactFile, "saving heartbeat measurements").label("keep what was measured of contact").title("heartbeat history"),
	warning(CodePromotionHook, "answering Patroni before a promotion"),
	warning(CodeDemotion, "stopping a former primary"),
	warning(CodeCancelGuard, "protecting cancelled commits").label("protection of cancelled commits"),
	warning(CodeSessionCleanup, "ending the sessions that came through a lost node").label("end lost sessions").title("session cleanup"),
	warning(CodeBypass, "letting clients [bypass HAProxy](../design/routing-design.md#the-bypass), which serves them meanwhile"),
	warning(CodeConnectionTracking, "keeping the kernel's connection tracking table below 80 % of its size").title("connection tracking"),
	warning(CodeCPU, "getting enough CPU time").label("CPU"),
	warning(CodeHostEvent, "moving clients and the primary before a [host event](../guides/host-events.md)"),
	warning(CodePrimaryDisk, "keeping free space on the primary").label("disk").alerts("PghaDiskFull"),
	warning(CodeDiskSwitchover, "switching over from a nearly full disk").label("hand-over for want of disk").title("switchover on low disk space"),
	critical(CodeDiskFull, "running PostgreSQL, which waits for disk space").label("PostgreSQL").alerts("PghaDiskFull"),
	warning(CodePostgresAccess, "connecting to the local PostgreSQL").label("PostgreSQL does not let pgha in").title("connection to PostgreSQL"),
	warning(CodePostgresLog, "limiting PostgreSQL's log").label("PostgreSQL's log").title("PostgreSQL log"),
	critical(CodeHBA, "admitting clients: a `pg_hba.conf` rule refuses them all").label("pg_hba").alerts("PghaClientsRefused"),
	warning(CodeAlterSystem, "cleaning `postgresql.auto.conf`").label("ALTER SYSTEM"),
	warning(CodeBootstrap, "cleaning up an interrupted bootstrap"),
	warning(CodeDataDirectory, "reading all files of the data directory"),
	warning(CodeTimelineHistory, "restoring a deleted timeline history file, which every rebuild needs").check("next-start"),
	warning(CodePostgresDatabase, "creating the dropped database `postgres` again"),
	warning(CodeReplica, "rewinding or copying a replica"),
	warning(CodeDatabaseRoles, "maintaining pgha's own roles").check("roles"),
	warning(CodeReplicationSlots, "maintaining replication slots").alerts("PghaSlotRetainsWal"),
	warning(CodeReplicationClients, "keeping out a replication client that uses a node's name"),
	warning(CodeLogicalSlots, "keeping logical slots usable after a failover"),
	warning(CodeSlotCopyStalled, "a replica's logical slot has been behind for two minutes without advancing"),
	warning(CodeSlotPluginBlocked, "the [plugin](../guides/logical-replication.md#output-plugins) of a logical slot is not allowed"),
	warning(CodeClientSlots, "registering clients' slots with Patroni").label("clients' slots").title("client replication slots"),
	warning(CodeUnfinishedImport, "an [import](../guides/migration.md#interruptions) has stopped or is over a day old; its slot retains WAL on the source"),
	warning(CodeUnloggedSequences, "maintaining unlogged sequences"),
	warning(CodePatroniConfiguration, "configuring Patroni"),
	warning(CodePatroniHeld, "running Patroni, which waits for a quorum").alerts("PghaEtcdNoLeader"),
	warning(CodePatroniPatches, "applying an [optional patch](../guides/upgrade-postgres.md#a-new-patroni) to Patroni, which runs without it").
		title("Patroni"),
	warning(CodePatroniUnfit, "checking the installed Patroni, which [would not start](../guides/upgrade-postgres.md#a-new-patroni)").
		title("the installed Patroni would not start"),
	warning(CodeHAProxyConfiguration, "configuring HAProxy"),
	warning(CodeHAProxyRouting, "routing clients to the primary").alerts("PghaProxyNoPrimary"),
	warning(CodePrimaryPath, "[reaching the primary's PostgreSQL](../incidents/unreachable-node.md), so its `/lb` returns 503").
		title("network").check("network"),
	warning(CodeFloatingAddress, "holding or announcing the [floating IP address](../guides/floating-ip.md#monitoring), running its hook, or preparing the reset of its connections; critical while its interface on the primary has no carrier").
		or(SeverityCritical).check("floating-ip"),
	warning(CodeDirectPort, "opening the direct port"),
	warning(CodePooler, "configuring and running PgBouncer"),
	warning(CodePoolerInstall, "installing PgBouncer").label("pooler's installation").title("pooler installation"),
	warning(CodePoolerStop, "stopping PgBouncer").label("pooler's end").title("pooler shutdown"),
	warning(CodePoolerRole, "maintaining PgBouncer's role").label("pooler's role").title("pooler role"),
	warning(CodePoolerQueue, "serving PgBouncer's waiting clients").label("pooler's clients").title("pooler queue"),
	warning(CodePoolerCancel, "relaying cancel requests").label("pooler's cancel relay").title("pooler cancel relay"),
	warning(CodeFirewall, "applying the firewall rules").alerts("PghaFirewallDrift"),
	warning(CodeFirewallWatch, "watching the firewall rules"),
	warning(CodeFirewallDrift, "keeping the rules, which another program changes repeatedly").alerts("PghaFirewallDrift"),
	warning(CodeOtherFirewall, "opening ports that another firewall blocks"),
	warning(CodeSSH, "keeping SSH reachable").label("SSH"),
	warning(CodeCA, "following a rotation of the CA").label("CA"),
	warning(CodeCertificates, "renewing certificates").alerts("PghaCertificateExpires"),
	warning(CodeLDAP, "using a server of the [LDAP directory](../guides/ldap.md#outages)"),
	warning(CodeServerCert, "writing [your own server certificate](../guides/server-certificate.md)"),
	warning(CodeServerCertReload, "loading that certificate into PostgreSQL"),
	warning(CodeRotation, "confirming a rotation"),
	warning(CodeCredentials, "verifying the credentials of the API"),
	warning(CodeUnsignedSettings, "verifying that a data node wrote the settings of pgha and Patroni"),
	warning(CodeSharedSecrets, "offering the shared join secrets"),
	warning(CodeUnit, "updating the systemd unit"),
	warning(CodeBackups, "configuring backups"),
	warning(CodeBackupInstall, "installing pgBackRest").label("installation of pgBackRest"),
	warning(CodeBackupSettings, "reading the backup settings").label("backups' settings").title("backup settings"),
	warning(CodeBackupIdentity, "renewing the SAS of a [managed identity](../guides/backups.md#managed-identity-on-azure), for a day or without a valid SAS").
		label("managed identity for backups"),
	warning(CodeBackupCopies, "placing backups on the nodes' disks").label("copies on the nodes' disks").title("local backup copies"),
	warning(CodeBackupReplica, "using the off-site repository from a replica, while the primary can").label("backups after a failover"),
	warning(CodeBackupState, "storing the cluster's state with a backup").label("cluster's state beside the backup").title("cluster state backup"),
	warning(CodeBackupHeartbeat, "writing the periodic commit for point-in-time recovery").label("heartbeat for backups"),
	warning(CodeRecoveryBundle, "refreshing the recovery bundle"),
	critical(CodeRivalGeneration, "a recovered clone of a node has written to the backup repository"),
	critical(CodeArchiveConflict, "the archive has other WAL under the name of the primary's next file"),
	warning(CodeRestore, "following a restore"),
	warning(CodeDataLayout, "listing the directories of the database").label("parts of the database").title("data layout"),
	warning(CodeScratchServers, "removing temporary servers").title("temporary instances"),
	warning(CodeFormerData, "deleting the data from before a restore").title("pre-restore data"),
	warning(CodeLogicalReplication, "continuing logical replication after a restore"),
	warning(CodeMajorUpgradeNode, "following a major upgrade").label("upgrade of PostgreSQL"),
	warning(CodeMajorUpgradeStep, "advancing a major upgrade").label("course of the upgrade").title("major upgrade step"),
	warning(CodeMajorUpgradeAnalyze, "gathering statistics after a major upgrade").label("statistics after the upgrade"),
}
