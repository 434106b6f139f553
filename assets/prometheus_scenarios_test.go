//go:build full

package assets

// healthySeries holds the series that the rules use, for a healthy cluster with primary n1 and synchronous replica n2.
const healthySeries = `
	up{job="pgha",node=each} 1
	pgha_cluster_health{node=each,state="healthy"} 1
	pgha_cluster_health{node=each,state="degraded"} 0
	pgha_cluster_health{node=each,state="no_leader"} 0
	pgha_cluster_paused{node=each} 0
	pgha_cluster_promise_weakened{node=each,commits="all"} 0
	pgha_cluster_promise_weakened{node=each,commits="some"} 0
	pgha_cluster_leader{node=each,member="n1"} 1
	pgha_cluster_leader{node=each,member="n2"} 0
	pgha_member_up{node=each,member="n1"} 1
	pgha_member_up{node=each,member="n2"} 1
	pgha_member_up{node=each,member="witness"} 1
	pgha_member_maintenance{node=each,member="n1"} 0
	pgha_member_maintenance{node=each,member="n2"} 0
	pgha_gate_open{node=data} 1
	pgha_gate_owner{node="n1"} 1
	pgha_gate_owner{node="n2"} 0
	pgha_gate_remaining_seconds{node="n1"} 2.2
	pgha_gate_promise_seconds{node="n1"} 2.5
	pgha_failovers_total{node=each,kind="failover"} 3
	pgha_failovers_total{node=each,kind="switchover"} 3
	pgha_etcd_has_leader{node=each} 1
	pgha_etcd_voters{node=each} 3
	pgha_etcd_quorum_margin{node=each} 1
	etcd_mvcc_db_total_size_in_bytes{node=each} 1e6
	etcd_server_quota_backend_bytes{node=each} 268435456
	etcd_disk_wal_fsync_duration_seconds_bucket{node=each,le="0.064"} 500
	etcd_disk_wal_fsync_duration_seconds_bucket{node=each,le="0.128"} 500
	etcd_disk_wal_fsync_duration_seconds_bucket{node=each,le="+Inf"} 500
	pgha_postgres_role{node="n1",role="primary"} 1
	pgha_postgres_role{node="n1",role="replica"} 0
	pgha_postgres_role{node="n2",role="primary"} 0
	pgha_postgres_role{node="n2",role="replica"} 1
	pgha_postgres_clients_refused{node=data} 0
	pgha_postgres_slot_retained_bytes{node="n1",slot="n2"} 0
	pgha_postgres_wal_archive_failing{node=data} 0
	pgha_disk_free_bytes{node=data,disk="data"} 60e9
	pgha_disk_size_bytes{node=data,disk="data"} 100e9
	pgha_disk_free_bytes{node=each,disk="state"} 10e9
	pgha_disk_size_bytes{node=each,disk="state"} 20e9
	pgha_proxy_up{node=data} 1
	pgha_proxy_server_up{node=data,proxy="rw",server="n1"} 1
	pgha_proxy_server_up{node=data,proxy="rw",server="n2"} 0
	pgha_proxy_sessions{node=data,proxy="rw"} 60
	pgha_proxy_sessions_max{node=data,proxy="rw"} 2000
	pgha_child_restarts_total{node=data,child="patroni"} 4
	pgha_child_restarts_total{node=data,child="haproxy"} 0
	pgha_certificate_expiry_timestamp_seconds{node=each,certificate="node"} 5e6
	pgha_certificate_expiry_timestamp_seconds{node=each,certificate="ca"} 3e8
`

// promtool's clock starts at 0, so the certificate expiry timestamps are small.
var scenarios = []scenario{
	{name: "nothing happens for hours", wantAlerts: map[string][]string{"0s": nil, "1h": nil, "8h": nil}},

	{name: "no primary", changes: `
		pgha_cluster_health{node=each,state="healthy"} 0
		pgha_cluster_health{node=each,state="no_leader"} 1
		pgha_gate_open{node="n1"} 0
		pgha_gate_owner{node="n1"} 0
		pgha_postgres_role{node="n1",role="primary"} 0`,
		wantAlerts: map[string][]string{"15s": nil, "1m": {"PghaNoPrimary"}}},
	{name: "no majority, and the primary goes on because all nodes answer it", changes: `
		pgha_cluster_health{node=each,state="healthy"} 0
		pgha_cluster_health{node=each,state="no_leader"} 1
		pgha_etcd_has_leader{node=each} 0`,
		wantAlerts: map[string][]string{"30s": nil, "2m": {"PghaEtcdNoLeader"}}},
	{name: "two primaries", changes: `
		pgha_gate_owner{node="n2"} 1
		pgha_postgres_role{node="n2",role="primary"} 1
		pgha_postgres_role{node="n2",role="replica"} 0`,
		wantAlerts: map[string][]string{"15s": nil, "1m": {"PghaTwoPrimaries"}}},
	{name: "the primary's gate shuts, and nobody takes over", changes: `
		pgha_gate_open{node="n1"} 0
		pgha_conditions{node=each,code="gate_shut",severity="critical",member="n1"} 1`,
		wantAlerts: map[string][]string{"15s": nil, "1m": {"PghaGateShut job=pgha node=n1 role=primary"}}},
	{name: "an old primary behind its gate, and a new one", changes: `
		pgha_gate_open{node="n1"} 0
		pgha_gate_owner{node="n2"} 1
		pgha_postgres_role{node="n2",role="primary"} 1
		pgha_postgres_role{node="n2",role="replica"} 0`,
		wantAlerts: map[string][]string{"15s": nil, "20m": nil}},
	{name: "renewals of the gate come late", changes: `
		pgha_gate_remaining_seconds{node="n1"} 0.7`,
		wantAlerts: map[string][]string{"2m": nil, "8m": {"PghaGateNearlyExpires node=n1"}}},

	{name: "the replica's host is lost", changes: `
		n2 gone
		pgha_conditions{node="n1",code="member_unreachable",severity="critical",member="n2"} 1
		pgha_conditions{node="n1",code="commits_at_risk",severity="critical",member=""} 1
		pgha_conditions{node="n1",code="node_loss_uncovered",severity="warning",member="n1"} 1
		pgha_member_up{node="n1",member="n2"} 0
		pgha_member_up{node="witness",member="n2"} 0
		pgha_etcd_quorum_margin{node="n1"} 0
		pgha_etcd_quorum_margin{node="witness"} 0`,
		wantAlerts: map[string][]string{
			"4m":  nil,
			"6m":  {"PghaNodeDown member=n2 node=n2"},
			"11m": {"PghaNodeDown member=n2 node=n2", "PghaNoReplica job=pgha node=n1", "PghaEtcdQuorumMargin"},
			"31m": {"PghaNodeDown member=n2 node=n2", "PghaNoReplica job=pgha node=n1", "PghaEtcdQuorumMargin",
				"PghaNodeLossNotCovered"},
		}},
	{name: "the replica is lost while the witness is in maintenance", changes: `
		pgha_postgres_role{node="n2",role="replica"} gone
		pgha_member_maintenance{node=each,member="witness"} 1
		pgha_conditions{node=each,code="commits_at_risk",severity="critical",member=""} 1`,
		wantAlerts: map[string][]string{"9m": nil, "11m": {"PghaNoReplica job=pgha node=n1"}}},
	{name: "only a remote replica follows", changes: `
		pgha_site_lag_seconds{node="n1",member="n2"} 1
		pgha_conditions{node=each,code="single_data_node",severity="warning",member=""} 1`,
		wantAlerts: map[string][]string{"9m": nil, "11m": {"PghaNoReplica job=pgha node=n1"}}},
	{name: "the replica was removed", changes: `
		pgha_postgres_role{node="n2",role="replica"} gone
		pgha_cluster_leader{node=each,member="n2"} gone
		pgha_conditions{node=each,code="single_data_node",severity="warning",member=""} 1`,
		wantAlerts: map[string][]string{"9m": nil, "11m": {"PghaNoReplica job=pgha node=n1"}}},
	{name: "the replica's host is off for maintenance", changes: `
		n2 gone
		pgha_conditions{node="n1",code="member_unreachable",severity="critical",member="n2"} 1
		pgha_conditions{node="n1",code="commits_at_risk",severity="critical",member=""} 1
		pgha_conditions{node="n1",code="node_loss_uncovered",severity="warning",member="n1"} 1
		pgha_member_up{node="n1",member="n2"} 0
		pgha_member_up{node="witness",member="n2"} 0
		pgha_conditions{node="n1",code="maintenance",severity="warning",member="n2"} 1
		pgha_member_maintenance{node="n1",member="n2"} 1
		pgha_member_maintenance{node="witness",member="n2"} 1`,
		wantAlerts: map[string][]string{"11h": nil, "13h": {"PghaMaintenanceForLong member=n2 node=n2"}}},
	{name: "the replica streams and is not in sync", changes: `
		pgha_conditions{node=each,code="commits_at_risk",severity="critical",member=""} 1
		pgha_conditions{node=each,code="replica_not_in_sync",severity="warning",member="n2"} 1`,
		wantAlerts: map[string][]string{"14m": nil, "16m": {"PghaPromiseBroken"}}},
	{name: "synchronous_commit is off", changes: `
		pgha_cluster_promise_weakened{node=each,commits="all"} 1`,
		wantAlerts: map[string][]string{"4m": nil, "20m": {"PghaSettingLosesCommits"}}},
	{name: "a role does not wait", changes: `
		pgha_cluster_promise_weakened{node=each,commits="some"} 2`,
		wantAlerts: map[string][]string{"59m": nil, "61m": {"PghaRoleLosesCommits"}}},
	{name: "the witness was removed", changes: `
		pgha_etcd_quorum_margin{node=each} 0
		pgha_etcd_voters{node=each} 1
		pgha_conditions{node=each,code="no_witness",severity="warning",member=""} 1`,
		wantAlerts: map[string][]string{"29m": nil, "31m": {"PghaNodeLossNotCovered"}}},
	{name: "a failover", changes: `
		pgha_failovers_total{node=each,kind="failover"} 4`,
		wantAlerts: map[string][]string{"1m": {"PghaFailover"}, "16m": nil}},
	{name: "a switchover", changes: `
		pgha_failovers_total{node=each,kind="switchover"} 4`,
		wantAlerts: map[string][]string{"1m": nil}},
	{name: "paused", changes: `
		pgha_cluster_paused{node=each} 1
		pgha_conditions{node=each,code="failover_paused",severity="warning",member=""} 1
		pgha_conditions{node=each,code="node_loss_uncovered",severity="warning",member="n1"} 1`,
		wantAlerts: map[string][]string{"56m": nil, "68m": {"PghaPausedForLong"}}},

	{name: "a node is cut off from the others, not from Prometheus", changes: `
		pgha_conditions{node=data,code="member_unreachable",severity="critical",member="witness"} 1
		pgha_conditions{node="witness",code="member_unreachable",severity="critical",member="n1"} 1
		pgha_conditions{node="witness",code="quorum_lost",severity="critical",member=""} 1
		pgha_member_up{node="n1",member="witness"} 0
		pgha_member_up{node="n2",member="witness"} 0
		pgha_member_up{node="witness",member="n1"} 0
		pgha_member_up{node="witness",member="n2"} 0`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaNodeDown member=witness node=witness"}}},
	{name: "everything is dark", changes: `
		n1 gone
		n2 gone
		witness gone`,
		wantAlerts: map[string][]string{"1m": nil, "3m": {"PghaClusterSilent"}}},
	{name: "no target", changes: `
		up{job="pgha",node=each} gone
		pgha_member_up{node=each,member="n1"} gone
		pgha_member_up{node=each,member="n2"} gone
		pgha_member_up{node=each,member="witness"} gone`,
		wantAlerts: map[string][]string{"9m": nil, "11m": {"PghaNotScraped job=pgha"}}},
	{name: "a target that refuses the credential", changes: `
		up{job="pgha",node="n2"} 0`,
		wantAlerts: map[string][]string{"9m": nil, "11m": {"PghaNodeNotScraped node=n2 member=n2"}}},
	{name: "a new member that is no target", changes: `
		pgha_member_up{node=each,member="n3"} 1`,
		wantAlerts: map[string][]string{"9m": nil, "11m": {"PghaNodeNotScraped node=n3 member=n3"}}},

	{name: "a disk is nearly full", changes: `
		pgha_disk_free_bytes{node="n2",disk="data"} 4e9`,
		wantAlerts: map[string][]string{"30s": nil, "2m": {"PghaDiskFull node=n2 disk=data"}}},
	{name: "a disk fills", changes: `
		pgha_disk_free_bytes{node="n1",disk="data"} -8e7/min`,
		wantAlerts: map[string][]string{"6h": nil, "9h": {"PghaDiskWillFill node=n1 disk=data"}}},
	{name: "a clock is wrong", changes: `
		pgha_conditions{node=each,code="clock_wrong",severity="critical",member="n2"} 1`,
		wantAlerts: map[string][]string{"11m": {"PghaClockOffset member=n2 node=n2", "PghaCriticalCondition code=clock_wrong node=n2"}}},
	{name: "a clock drifts", changes: `
		pgha_conditions{node=each,code="clock_drift",severity="note",member="n2"} 1`,
		wantAlerts: map[string][]string{"9m": nil, "11m": {"PghaClockOffset member=n2 node=n2"}}},
	{name: "a certificate is not renewed", changes: `
		pgha_certificate_expiry_timestamp_seconds{node="n2",certificate="node"} 1.2e6`,
		wantAlerts: map[string][]string{"56m": nil, "68m": {"PghaCertificateExpires node=n2 certificate=node"}}},
	{name: "the CA nears its end", changes: `
		pgha_conditions{node=each,code="ca_expiring",severity="note",member=""} 1`,
		wantAlerts: map[string][]string{"56m": nil, "68m": {"PghaCAExpires"}}},
	{name: "HAProxy does not start", changes: `
		pgha_proxy_up{node="n2"} 0`,
		wantAlerts: map[string][]string{"1m": nil, "3m": {"PghaProxyDown node=n2"}}},
	{name: "the firewall was changed", changes: `
		pgha_conditions{node=each,code="firewall",severity="warning",member="witness"} 1`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaFirewallDrift job=pgha node=witness"}}},
	{name: "a change of the firewall is not confirmed", changes: `
		pgha_conditions{node=each,code="firewall_unconfirmed",severity="warning",member="n1"} 1`,
		wantAlerts: map[string][]string{"9m": nil, "11m": {"PghaFirewallUnconfirmed job=pgha node=n1"}}},
	{name: "HAProxy was started again once", changes: `
		pgha_child_restarts_total{node="n1",child="haproxy"} 1`,
		wantAlerts: map[string][]string{"1m": nil, "20m": nil}},
	{name: "HAProxy does not stay up", changes: `
		pgha_child_restarts_total{node="n1",child="haproxy"} +1/min`,
		wantAlerts: map[string][]string{"1m": nil, "10m": {"PghaChildRestarts node=n1 child=haproxy"}}},
	{name: "packages were upgraded", changes: `
		pgha_conditions{node=each,code="packages_pending",severity="note",member="n1"} 1
		pgha_conditions{node=each,code="settings_pending",severity="note",member="n2"} 1`,
		wantAlerts: map[string][]string{"23h": nil, "25h": {"PghaRestartPending job=pgha node=n1", "PghaRestartPending job=pgha node=n2"}}},

	{name: "a slow disk", changes: `
		etcd_disk_wal_fsync_duration_seconds_bucket{node="n2",le="0.128"} +60/min
		etcd_disk_wal_fsync_duration_seconds_bucket{node="n2",le="+Inf"} +60/min`,
		wantAlerts: map[string][]string{"9m": nil, "12m": {"PghaEtcdSlowDisk node=n2"}}},
	{name: "a disk that is fast enough", changes: `
		etcd_disk_wal_fsync_duration_seconds_bucket{node="n2",le="0.064"} +60/min
		etcd_disk_wal_fsync_duration_seconds_bucket{node="n2",le="0.128"} +60/min
		etcd_disk_wal_fsync_duration_seconds_bucket{node="n2",le="+Inf"} +60/min`,
		wantAlerts: map[string][]string{"12m": nil}},
	{name: "etcd fills", changes: `
		etcd_mvcc_db_total_size_in_bytes{node="n1"} 240e6`,
		wantAlerts: map[string][]string{"9m": nil, "11m": {"PghaEtcdNearQuota node=n1"}}},

	{name: "PostgreSQL is stopped for maintenance", changes: `
		pgha_member_maintenance{node=each,member="n2"} 1
		pgha_conditions{node=each,code="postgres_stopped",severity="critical",member="n2"} 1`,
		wantAlerts: map[string][]string{"20m": nil}},
	{name: "PostgreSQL is down", changes: `
		pgha_conditions{node=each,code="postgres_stopped",severity="critical",member="n2"} 1`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaPostgresDown job=pgha node=n2"}}},
	{name: "a rule refuses all clients", changes: `
		pgha_conditions{node=each,code="hba",severity="warning",member="n1"} 1
		pgha_postgres_clients_refused{node=data,rule="reject"} 1`,
		wantAlerts: map[string][]string{"0s": nil, "2m": {"PghaClientsRefused rule=reject"}, "20m": {"PghaClientsRefused rule=reject"}}},
	{name: "vacuum has failed for long", changes: `
		pgha_conditions{node=each,code="wraparound",severity="warning",member="n1"} 1`,
		wantAlerts: map[string][]string{"9m": nil, "11m": {"PghaWraparound job=pgha node=n1"}}},
	{name: "the primary is read-only", changes: `
		pgha_postgres_writes_blocked{node="n1"} 1`,
		wantAlerts: map[string][]string{"30s": nil, "2m": {"PghaWritesBlocked node=n1"}}},
	{name: "strict mode blocks commits", changes: `
		pgha_conditions{node=each,code="strict_writes_wait",severity="critical",member=""} 1
		pgha_postgres_writes_blocked{node="n1"} 1`,
		wantAlerts: map[string][]string{"6m": {"PghaWritesBlocked node=n1"}}},
	{name: "wraparound is near", changes: `
		pgha_conditions{node=each,code="wraparound",severity="critical",member="n1"} 1`,
		wantAlerts: map[string][]string{"30s": nil, "20m": {"PghaWraparoundNear job=pgha node=n1"}}},
	{name: "a slot that nobody reads", changes: `
		pgha_postgres_slot_retained_bytes{node="n1",slot="old"} 20e9
		pgha_postgres_slot_retained_bytes{node="n1",slot="n2"} 10e9`,
		wantAlerts: map[string][]string{"9m": nil, "11m": {"PghaSlotRetainsWal node=n1 slot=old"}}},
	{name: "a remote replica lags", changes: `
		pgha_conditions{node=each,code="site_lagging",severity="warning",member="r1"} 1`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaSiteLags member=r1"}}},
	{name: "the replica lags", changes: `
		pgha_conditions{node=each,code="replica_lagging",severity="note",member="n2"} 1`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaReplicaLags job=pgha node=n2"}}},
	{name: "the replica has everything and does not replay it", changes: `
		pgha_conditions{node=each,code="replay_behind",severity="warning",member="n2"} 1`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaReplicaLags job=pgha node=n2"}}},
	{name: "a replica cannot stream, another does", changes: `
		pgha_conditions{node=each,code="replica_not_streaming",severity="warning",member="n2"} 1`,
		wantAlerts: map[string][]string{"4m": nil, "20m": {"PghaReplicaNotStreaming job=pgha node=n2 role=replica"}}},
	{name: "connections run out", changes: `
		pgha_conditions{node=each,code="connections_high",severity="warning",member="n1"} 1`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaConnectionsNearLimit node=n1"}}},
	{name: "long transactions, one of them acknowledged", changes: `
		pgha_conditions{node=each,code="vacuum_held_back",severity="warning",member="n1"} 1
		pgha_conditions{node=each,code="vacuum_held_back",severity="note",member="n2"} 1`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaLongTransaction job=pgha node=n1"}}},
	{name: "the archive is full", changes: `
		pgha_postgres_wal_archive_failing{node="n1"} 1`,
		wantAlerts: map[string][]string{"14m": nil, "16m": {"PghaArchivingFails node=n1"}}},
	{name: "the archive was full when the replica was the primary", changes: `
		pgha_postgres_wal_archive_failing{node="n2"} 1`,
		wantAlerts: map[string][]string{"1h": nil}},
	{name: "no backup since yesterday", changes: `
		pgha_conditions{node=each,code="backup_overdue",severity="warning",member=""} 1`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaBackupOld "}}},
	{name: "WAL that cannot be stored fills the disk", changes: `
		pgha_conditions{node=each,code="archiving_fills_disk",severity="critical",member=""} 1`,
		wantAlerts: map[string][]string{"1m": nil, "3m": {"PghaBackupDiskFills "}}},
	{name: "WAL is missing in the store", changes: `
		pgha_conditions{node=each,code="wal_gap",severity="warning",member=""} 1`,
		wantAlerts: map[string][]string{"14m": nil, "16m": {"PghaBackupGap "}}},
	{name: "WAL does not reach the store", changes: `
		pgha_postgres_wal_archive_failing{node="n1"} 1
		pgha_backup_wal_waiting_seconds{node="n1"} 700
		pgha_conditions{node=each,code="archiving_late",severity="warning",member=""} 1`,
		wantAlerts: map[string][]string{"30s": nil, "20m": {"PghaArchiveBehind "}}},
	{name: "the store is away", changes: `
		pgha_backup_store_up{node="n1"} 0`,
		wantAlerts: map[string][]string{"14m": nil, "16m": {"PghaBackupStoreDown "}}},
	{name: "the store's key ends in a few days", changes: `
		pgha_backup_key_expiry_timestamp_seconds{node="n1"} 1e6`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaBackupKeyEnds "}}},
	{name: "the store's key ends in a month", changes: `
		pgha_backup_key_expiry_timestamp_seconds{node="n1"} 2.6e6`,
		wantAlerts: map[string][]string{"20m": nil}},
	{name: "a backup cannot be restored", changes: `
		pgha_conditions{node=each,code="restore_check_failed",severity="warning",member=""} 1`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaRestoreCheckFailed "}}},
	{name: "no restore was tried for weeks", changes: `
		pgha_backup_check_last_success_timestamp_seconds{node="n1"} -1.3e6`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaRestoreCheckOld "}}},
	{name: "a damaged page", changes: `
		pgha_conditions{node="n1",code="checksum_failures",severity="critical",member="n2"} 1`,
		wantAlerts: map[string][]string{"4m": {"PghaChecksumFailure job=pgha node=n2"}, "2h": {"PghaChecksumFailure job=pgha node=n2"}}},

	{name: "a proxy is cut off from the primary", changes: `
		pgha_proxy_server_up{node="n2",proxy="rw",server="n1"} 0`,
		wantAlerts: map[string][]string{"30s": nil, "2m": {"PghaProxyNoPrimary node=n2"}}},
	{name: "a proxy is full", changes: `
		pgha_proxy_sessions{node="n1",proxy="rw"} 1900`,
		wantAlerts: map[string][]string{"4m": nil, "6m": {"PghaProxySessionsNearLimit node=n1 proxy=rw"}}},

	{name: "all nodes export conditions without a specific alert", changes: `
		pgha_conditions{node=each,code="fenced",severity="critical",member="n2"} 1
		pgha_conditions{node=each,code="updates_failed",severity="warning",member=""} 1
		pgha_conditions{node=each,code="of_a_later_version",severity="warning",member="n1"} 2
		pgha_conditions{node=each,code="ca_rotating",severity="note",member=""} 1`,
		wantAlerts: map[string][]string{
			"4m": nil,
			"6m": {"PghaCriticalCondition code=fenced node=n2"},
			"16m": {"PghaCriticalCondition code=fenced node=n2", "PghaWarningCondition code=updates_failed",
				"PghaWarningCondition code=of_a_later_version node=n1"},
		}},
	{name: "one code has both severities", changes: `
		pgha_conditions{node=each,code="dependency_missing",severity="critical",member="n2"} 1
		pgha_conditions{node=each,code="dependency_missing",severity="warning",member="n2"} 1`,
		wantAlerts: map[string][]string{"20m": {"PghaCriticalCondition code=dependency_missing node=n2"}}},
	{name: "the specific alert covers the primary, but not the replica", changes: `
		pgha_postgres_writes_blocked{node="n1"} 1
		pgha_conditions{node=each,code="read_only",severity="critical",member="n1"} 1
		pgha_conditions{node=each,code="read_only",severity="warning",member="n2"} 1`,
		wantAlerts: map[string][]string{"20m": {"PghaWritesBlocked node=n1", "PghaWarningCondition code=read_only node=n2"}}},
	{name: "only the link between the data nodes is cut", changes: `
		pgha_member_up{node="n1",member="n2"} 0
		pgha_conditions{node="n1",code="member_unreachable",severity="critical",member="n2"} 1`,
		wantAlerts: map[string][]string{"6m": {"PghaCriticalCondition code=member_unreachable node=n2"}}},
}
