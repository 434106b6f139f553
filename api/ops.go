package api

// Op is the name of an operation in the route /v1/operations/NAME, with the types of its request and its result.
// Clients and the daemon use the same constant, so a request of the wrong type does not compile.
type Op[Request, Result any] string

// All operations. Other versions of pgha send these names, so the values must not change.
// OpMaintenance returns null. OpSwitchover returns a [HandOverResult], unless it schedules or cancels a switchover.
const (
	OpBackupCheck      Op[struct{}, RestoreCheck]                        = "backup-check"
	OpBackupNow        Op[BackupRequest, BackupResult]                   = "backup-now"
	OpBackupOff        Op[struct{}, struct{}]                            = "backup-off"
	OpBackupOn         Op[BackupOnRequest, BackupResult]                 = "backup-on"
	OpBackupPoint      Op[PointRequest, Point]                           = "backup-point"
	OpCollationRefresh Op[CollationRequest, CollationResult]             = "collation-refresh"
	OpCollationReindex Op[CollationRequest, CollationResult]             = "collation-reindex"
	OpConfig           Op[SettingsRequest, SettingsResult]               = "config"
	OpDatabaseCreate   Op[DatabaseRequest, DatabaseRequest]              = "db-create"
	OpFailover         Op[FailoverRequest, HandOverResult]               = "failover"
	OpFirewall         Op[FirewallRequest, FirewallResult]               = "firewall"
	OpFirewallCancel   Op[FirewallEnd, struct{}]                         = "firewall-cancel"
	OpFirewallConfirm  Op[FirewallEnd, FirewallResult]                   = "firewall-confirm"
	OpIssueClientCert  Op[ClientCertRequest, ClientCert]                 = "issue-client-certificate"
	OpLeave            Op[LeaveRequest, LeaveResult]                     = "leave"
	OpMaintenance      Op[MaintenanceRequest, any]                       = "maintenance"
	OpMemberRemove     Op[MemberRemoveRequest, MemberRemoveResult]       = "member-remove"
	OpMemberReplace    Op[MemberReplaceRequest, TokenAnswer]             = "member-replace"
	OpPause            Op[PauseRequest, map[string]bool]                 = "pause"
	OpReboot           Op[struct{}, UpdateRun]                           = "start-rolling-reboot"
	OpRecoverQuorum    Op[RecoverRequest, RecoverResult]                 = "recover-quorum"
	OpReinit           Op[ReinitRequest, ReinitResult]                   = "reinit"
	OpReload           Op[ReloadRequest, ReloadResult]                   = "reload"
	OpRenewCerts       Op[RenewOrder, []CertsReport]                     = "renew-certificates"
	OpRestart          Op[RestartRequest, RestartResult]                 = "restart"
	OpRestartDaemon    Op[struct{}, struct{}]                            = "run-anew"
	OpRestore          Op[RestoreRequest, Restored]                      = "restore"
	OpRestoreBeside    Op[BesideRequest, Beside]                         = "restore-beside"
	OpRestoreDrop      Op[struct{}, []Beside]                            = "restore-drop"
	OpRestoreFind      Op[DropsRequest, Drops]                           = "restore-find"
	OpRestoreTable     Op[TableRequest, RestoredTable]                   = "restore-table"
	OpResume           Op[PauseRequest, map[string]bool]                 = "resume"
	OpRotateCA         Op[RotateCARequest, RotateCAResult]               = "rotate-ca"
	OpRotatePasswords  Op[struct{}, RotatePasswordsResult]               = "rotate-passwords"
	OpSnapshotRestore  Op[RecoverRequest, RecoverResult]                 = "snapshot-restore"
	OpSwitchover       Op[SwitchoverRequest, any]                        = "switchover"
	OpUpdatesAck       Op[struct{}, UpdateRun]                           = "updates-acknowledge"
	OpUpdatesCancel    Op[struct{}, UpdateRun]                           = "updates-cancel"
	OpUpgrade          Op[UpgradeRequest, UpgradeResult]                 = "upgrade"
	OpUpgradeMajor     Op[MajorRequest, MajorResult]                     = "upgrade-major"
	OpUpgradePostgres  Op[UpgradePostgresRequest, UpgradePostgresResult] = "upgrade-postgres"
	OpUserCreate       Op[UserRequest, struct{}]                         = "user-create"
	OpUserDrop         Op[UserRequest, struct{}]                         = "user-drop"
	OpUserPasswd       Op[UserRequest, struct{}]                         = "user-passwd"
)
