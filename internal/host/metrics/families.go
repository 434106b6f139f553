package metrics

import "slices"

// Type is a Prometheus metric type.
type Type string

// The metric types.
const (
	Gauge     Type = "gauge"
	Counter   Type = "counter"
	Histogram Type = "histogram"
)

// Family describes a Prometheus metric family.
type Family struct {
	Name   string
	Type   Type
	Labels []string
	Help   string
	// DataNodeOnly is set if witnesses do not export the metric.
	DataNodeOnly bool
}

// Names of the metrics that this package sets itself.
const (
	scrapeOK        = "pgha_scrape_ok"
	renewalsTotal   = "pgha_gate_heartbeats_total"
	renewalDuration = "pgha_gate_heartbeat_duration_seconds"
)

// Families returns all pgha metrics in documentation order. The metrics of etcd, the process (process_) and the Go runtime (go_)
// are served in addition.
func Families() []Family {
	return slices.Concat(nodeFamilies(), clusterFamilies(), etcdMemberFamilies(), dataOnly(gateFamilies()), failoverFamilies(),
		dataOnly(postgresFamilies()), dataOnly(databaseFamilies()), dataOnly(proxyFamilies()),
		dataOnly(childFamilies()), firewallFamilies())
}

func dataOnly(fs []Family) []Family {
	for i := range fs {
		fs[i].DataNodeOnly = true
	}
	return fs
}

func labelNames(labels ...string) []string { return labels }

func nodeFamilies() []Family {
	return []Family{
		{Name: "pgha_build_info", Type: Gauge, Labels: labelNames("version", "goversion"),
			Help: "Always 1; the labels are the versions of pgha and Go."},
		{Name: "pgha_start_time_seconds", Type: Gauge, Help: "Start time of the pgha daemon."},
		{Name: "pgha_node_info", Type: Gauge, Labels: labelNames("role"), Help: "Always 1; the role is data or witness."},
		{Name: "pgha_problems", Type: Gauge, Help: "Number of problems on this node: pgha status lists them."},
		{Name: "pgha_conditions", Type: Gauge, Labels: labelNames("code", "severity", "member"),
			Help: "Active conditions of the cluster as this node sees them: pgha help conditions lists the codes."},
		{Name: scrapeOK, Type: Gauge, Labels: labelNames("part"),
			Help: "1 if this group of metrics was collected in time; otherwise its metrics are missing."},
		{Name: "pgha_job_runs_total", Type: Counter, Labels: labelNames("name"), Help: "Finished runs of each of the daemon's periodic jobs."},
		{Name: "pgha_job_errors_total", Type: Counter, Labels: labelNames("name"), Help: "Runs that failed and are retried with a backoff."},
		{Name: "pgha_job_seconds_total", Type: Counter, Labels: labelNames("name"), Help: "Duration of the finished runs, including waits."},
		{Name: "pgha_job_running_seconds", Type: Gauge, Labels: labelNames("name"), Help: "Duration of the current run, or 0."},
		{Name: "pgha_restart_pending", Type: Gauge, Help: "Running binaries that a package upgrade has replaced on disk: " +
			"pgha upgrade postgres restarts them."},
		{Name: "pgha_certificate_expiry_timestamp_seconds", Type: Gauge, Labels: labelNames("certificate"),
			Help: "Expiry time of a certificate of this node. Renewal is automatic, " +
				"except for ca (pgha rotate ca) and server (pgha cert install)."},
		{Name: "pgha_disk_free_bytes", Type: Gauge, Labels: labelNames("disk"),
			Help: "Free space. data: PostgreSQL's data directory or its WAL, whichever has less; state: etcd and pgha's own files."},
		{Name: "pgha_disk_size_bytes", Type: Gauge, Labels: labelNames("disk"), Help: "Total size of the file system."},
		{Name: "pgha_old_data", Type: Gauge, Labels: labelNames("path"), DataNodeOnly: true,
			Help: "1 for each former data directory that was moved aside. Before you delete it, see pgha_kept_data."},
		{Name: "pgha_kept_data", Type: Gauge, Labels: labelNames("path"), DataNodeOnly: true,
			Help: "1 for each former data directory that may have commits which the primary lacks."},
		{Name: "pgha_host_event_seconds", Type: Gauge, Labels: labelNames("type"),
			Help: "Time until the announced host event may start; absent without a notice."},
		{Name: "pgha_join_tokens_active", Type: Gauge, Help: "Number of valid join tokens."},
		{Name: "pgha_api_refused_total", Type: Counter, Labels: labelNames("reason"),
			Help: "Requests to port 8432 that were refused: unauthenticated, forbidden or rate_limited."},
	}
}

func clusterFamilies() []Family {
	return []Family{
		{Name: "pgha_cluster_health", Type: Gauge, Labels: labelNames("state"),
			Help: "1 for the cluster health that this node reports: healthy, degraded, no_leader or unknown."},
		{Name: "pgha_cluster_survives_node_loss", Type: Gauge, Help: "1 if the cluster would survive the loss of any one node."},
		{Name: "pgha_cluster_paused", Type: Gauge, Help: "1 while automatic failover is off (pgha pause)."},
		{Name: "pgha_cluster_synchronous", Type: Gauge, Help: "1 if synchronous replication is configured."},
		{Name: "pgha_cluster_promise_holds", Type: Gauge,
			Help: "1 while synchronous replication is in effect. In a synchronous cluster, " +
				"0 means that commits are on the primary alone."},
		{Name: "pgha_cluster_promise_weakened", Type: Gauge, Labels: labelNames("commits"),
			Help: "Settings that allow acknowledged commits to be lost, for all or for some roles and databases."},
		{Name: "pgha_cluster_leader", Type: Gauge, Labels: labelNames("member"), Help: "1 for the primary, as this node sees it."},
		{Name: "pgha_member_up", Type: Gauge, Labels: labelNames("member"), Help: "1 if this node can reach the member's pgha daemon."},
		{Name: "pgha_site_lag_seconds", Type: Gauge, Labels: labelNames("member"),
			Help: "Age of a remote replica's recovery point, as last reported to this node."},
		{Name: "pgha_member_clock_offset_seconds", Type: Gauge, Labels: labelNames("member"),
			Help: "Lower bound of the offset of the member's clock; positive if it is ahead of this node's."},
		{Name: "pgha_member_maintenance", Type: Gauge, Labels: labelNames("member"), Help: "1 while the member is in maintenance."},
	}
}

func etcdMemberFamilies() []Family {
	return []Family{
		{Name: "pgha_etcd_has_leader", Type: Gauge, Help: "1 if this node's etcd member has a leader, which requires quorum."},
		{Name: "pgha_etcd_is_leader", Type: Gauge, Help: "1 if this node is the etcd leader."},
		{Name: "pgha_etcd_voters", Type: Gauge, Help: "Number of voting etcd members."},
		{Name: "pgha_etcd_learners", Type: Gauge, Help: "Number of etcd learners, which do not vote yet."},
		{Name: "pgha_etcd_voters_up", Type: Gauge, Help: "Voters that answered this node in the last few seconds, including this node."},
		{Name: "pgha_etcd_quorum_margin", Type: Gauge,
			Help: "Number of voters that can still fail before writes stop; negative without quorum."},
	}
}

func gateFamilies() []Family {
	return []Family{
		{Name: "pgha_gate_open", Type: Gauge, Help: "1 if this node's fencing gate admits clients to PostgreSQL, " +
			"including readers on a replica."},
		{Name: "pgha_gate_owner", Type: Gauge, Help: "1 if this node holds the write lease."},
		{Name: "pgha_floating_held", Type: Gauge, Help: "1 if this node holds the floating IP address."},
		{Name: "pgha_gate_remaining_seconds", Type: Gauge, Help: "Time until the kernel fences this node, unless the lease is renewed."},
		{Name: "pgha_gate_promise_seconds", Type: Gauge, Help: "Duration of the write lease."},
		{Name: renewalDuration, Type: Histogram, Help: "Latency of write lease renewals, each of which is an etcd commit. " +
			"The node is fenced if the lease expires."},
		{Name: renewalsTotal, Type: Counter, Labels: labelNames("result"),
			Help: "Lease renewals by result: ok, failed (timed out) or refused (another node holds the lease or the leader key)."},
		{Name: "pgha_gate_fencings_total", Type: Counter,
			Help: "Times that the write lease expired and the kernel blocked clients. Switchovers do not count."},
		{Name: "pgha_contact_gaps_total", Type: Counter,
			Help: "Times that no member answered this host's heartbeats for 0.7 s or longer. On a primary with the profile instant, " +
				"each causes a failover."},
		{Name: "pgha_gate_dropped_packets_total", Type: Counter, Help: "Packets to and from PostgreSQL that fencing has dropped."},
	}
}

func failoverFamilies() []Family {
	return []Family{
		{Name: "pgha_failovers_total", Type: Counter, Labels: labelNames("kind"), DataNodeOnly: true,
			Help: "Times that this node became the primary since pgha started: by failover or switchover."},
		{Name: "pgha_failover_phase_seconds", Type: Gauge, Labels: labelNames("phase"),
			Help: "Duration of each phase of the last failover or switchover: detect, fence, admit, promote, route."},
		{Name: "pgha_failover_last_timestamp_seconds", Type: Gauge,
			Help: "Time of the last contact with the old primary in the last failover or switchover."},
	}
}

func postgresFamilies() []Family {
	return []Family{
		{Name: "pgha_postgres_up", Type: Gauge, Help: "1 if PostgreSQL answers."},
		{Name: "pgha_postgres_role", Type: Gauge, Labels: labelNames("role"),
			Help: "1 for the role that PostgreSQL reports: primary or replica. Both are 0 while PostgreSQL does not answer."},
		{Name: "pgha_postgres_scrape_ok", Type: Gauge,
			Help: "1 if this scrape could read PostgreSQL's statistics; otherwise the metrics based on them are missing."},
		{Name: "pgha_postgres_timeline", Type: Gauge, Help: "The timeline being written or received. Each promotion starts a new one."},
		{Name: "pgha_postgres_wal_position_bytes", Type: Gauge, Help: "WAL position written on the primary, or received on a replica."},
		{Name: "pgha_postgres_lag_bytes", Type: Gauge,
			Help: "WAL of the primary that this replica has not received; missing while no primary answers."},
		{Name: "pgha_postgres_replay_lag_bytes", Type: Gauge,
			Help: "WAL that this replica has received and not replayed. A promotion replays it first."},
		{Name: "pgha_postgres_lag_seconds", Type: Gauge,
			Help: "Age of the data visible on this replica; 0 while there is no WAL to replay."},
		{Name: "pgha_postgres_replay_stalled_seconds", Type: Gauge, Help: "Duration of a stall of WAL replay; otherwise 0."},
		{Name: "pgha_cache_warm_ratio", Type: Gauge, Help: "Share of the primary's cached pages that this replica had cached; otherwise 0."},
		{Name: "pgha_postgres_writes_blocked", Type: Gauge, Help: "1 while this primary runs but clients cannot commit."},
		{Name: "pgha_postgres_clients_refused", Type: Gauge, Labels: labelNames("rule"),
			Help: "1 while this custom pg_hba.conf rule refuses all clients; otherwise 0, with an empty label."},
		{Name: "pgha_postgres_pending_restart", Type: Gauge,
			Help: "1 if changed settings need a restart: pgha restart --rolling --pending."},
		{Name: "pgha_postgres_standby_lag_bytes", Type: Gauge, Labels: labelNames("standby"),
			Help: "On the primary: WAL that a streaming replica has not yet flushed to disk."},
		{Name: "pgha_postgres_slot_active", Type: Gauge, Labels: labelNames("slot"),
			Help: "1 if a consumer is streaming from the replication slot."},
		{Name: "pgha_postgres_slot_retained_bytes", Type: Gauge, Labels: labelNames("slot"),
			Help: "WAL retained by the slot. An unused slot fills the disk."},
	}
}

func databaseFamilies() []Family {
	return []Family{
		{Name: "pgha_postgres_connections", Type: Gauge, Labels: labelNames("state"),
			Help: "Client sessions by state: active, idle, idle_in_transaction or other."},
		{Name: "pgha_postgres_connections_max", Type: Gauge, Help: "Connection limit (max_connections)."},
		{Name: "pgha_postgres_commits_total", Type: Counter,
			Help: "Committed transactions. The database postgres, which pgha and Patroni poll, counts only if there is no other."},
		{Name: "pgha_postgres_rollbacks_total", Type: Counter, Help: "Transactions that were rolled back."},
		{Name: "pgha_postgres_deadlocks_total", Type: Counter, Help: "Deadlocks detected."},
		{Name: "pgha_postgres_locks_waiting", Type: Gauge, Help: "Sessions waiting for a lock."},
		{Name: "pgha_postgres_oldest_transaction_seconds", Type: Gauge, Help: "Age of the oldest open transaction. It holds up vacuum."},
		{Name: "pgha_postgres_wraparound_age", Type: Gauge,
			Help: "Age of the oldest unfrozen transaction ID. Near 2.1e9, PostgreSQL refuses writes."},
		{Name: "pgha_postgres_blocks_read_total", Type: Counter, Help: "Blocks read from outside shared buffers."},
		{Name: "pgha_postgres_blocks_hit_total", Type: Counter, Help: "Blocks found in shared buffers."},
		{Name: "pgha_postgres_temp_bytes_total", Type: Counter,
			Help: "Bytes written to temporary files by queries that exceed work_mem."},
		{Name: "pgha_postgres_database_size_bytes", Type: Gauge, Labels: labelNames("database"),
			Help: "Size of the 20 largest databases, read every few minutes."},
		{Name: "pgha_postgres_checkpoints_total", Type: Counter, Labels: labelNames("kind"),
			Help: "Checkpoints: timed, or requested. Many requested ones mean that max_wal_size is too small."},
		{Name: "pgha_postgres_wal_archived_total", Type: Counter, Help: "WAL files that were archived."},
		{Name: "pgha_postgres_wal_archive_failures_total", Type: Counter, Help: "Failed attempts to archive a WAL file."},
		{Name: "pgha_postgres_wal_archive_failing", Type: Gauge,
			Help: "1 if the last archiving attempt failed. Unarchived WAL accumulates on disk."},
		{Name: "pgha_backup_last_success_timestamp_seconds", Type: Gauge,
			Help: "Completion time of the last backup; before the first, the time when backups were enabled."},
		{Name: "pgha_backup_restorable_from_timestamp_seconds", Type: Gauge, Help: "Earliest target for point-in-time recovery."},
		{Name: "pgha_backup_restorable_to_timestamp_seconds", Type: Gauge,
			Help: "Latest target for point-in-time recovery; later commits are not archived yet."},
		{Name: "pgha_backup_size_bytes", Type: Gauge, Help: "Size of the backups in the repository, excluding archived WAL."},
		{Name: "pgha_backup_overdue", Type: Gauge, Help: "1 while pgha status reports the last backup as too old."},
		{Name: "pgha_backup_store_up", Type: Gauge, Help: "1 if the backup repository is readable. Checked hourly, " +
			"or every 2 minutes while it is unreachable."},
		{Name: "pgha_backup_key_expiry_timestamp_seconds", Type: Gauge,
			Help: "Expiry time of the backup repository's access key. Known only for an Azure SAS token."},
		{Name: "pgha_backup_wal_waiting_seconds", Type: Gauge,
			Help: "Time that the oldest unarchived WAL file has been waiting; 0 if there is none."},
		{Name: "pgha_backup_disk_lasts_seconds", Type: Gauge,
			Help: "Estimated time until unarchived WAL is deleted. Present while WAL is queued and the disk is over 70 % full."},
		{Name: "pgha_backup_wal_gaps", Type: Gauge, Help: "Gaps in the archived WAL since the last full backup. " +
			"Commits after a gap cannot be restored."},
		{Name: "pgha_backup_check_ok", Type: Gauge, Help: "1 if the last restore check passed."},
		{Name: "pgha_backup_check_last_success_timestamp_seconds", Type: Gauge,
			Help: "Time of the last successful restore check; before the first, the time when backups were enabled."},
		{Name: "pgha_backup_check_duration_seconds", Type: Gauge, Help: "Duration of the restore in the last restore check."},
		{Name: "pgha_postgres_wal_directory_bytes", Type: Gauge, Help: "Size of all WAL files, read every few minutes."},
		{Name: "pgha_postgres_checksum_failures_total", Type: Counter,
			Help: "Blocks read with a wrong checksum, which indicates faulty storage."},
	}
}

func proxyFamilies() []Family {
	return []Family{
		{Name: "pgha_proxy_up", Type: Gauge, Help: "1 if this node's HAProxy answers."},
		{Name: "pgha_proxy_server_up", Type: Gauge, Labels: labelNames("proxy", "server"),
			Help: "1 if HAProxy routes clients to that data node: rw to the primary, ro to replicas."},
		{Name: "pgha_proxy_sessions", Type: Gauge, Labels: labelNames("proxy"), Help: "Current client sessions through HAProxy."},
		{Name: "pgha_proxy_sessions_max", Type: Gauge, Labels: labelNames("proxy"), Help: "HAProxy's session limit; further clients wait."},
		{Name: "pgha_proxy_sessions_total", Type: Counter, Labels: labelNames("proxy"),
			Help: "Sessions since HAProxy loaded its configuration."},
		{Name: "pgha_proxy_queue", Type: Gauge, Labels: labelNames("proxy"), Help: "Clients waiting for a server."},
		{Name: "pgha_proxy_bytes_total", Type: Counter, Labels: labelNames("proxy", "direction"),
			Help: "Bytes from clients (in) and to them (out)."},
	}
}

func childFamilies() []Family {
	return []Family{
		{Name: "pgha_child_up", Type: Gauge, Labels: labelNames("child"), Help: "1 if the managed process is running."},
		{Name: "pgha_child_restarts_total", Type: Counter, Labels: labelNames("child"),
			Help: "Restarts of the managed process since pgha started."},
		{Name: "pgha_child_memory_bytes", Type: Gauge, Labels: labelNames("child"),
			Help: "Memory of the managed process and its children; shared memory counts once."},
		{Name: "pgha_child_cpu_seconds_total", Type: Counter, Labels: labelNames("child"),
			Help: "CPU time of the managed process and its children."},
	}
}

func firewallFamilies() []Family {
	return []Family{
		{Name: "pgha_firewall_packets_total", Type: Counter, Labels: labelNames("rule"),
			Help: "Packets dropped by the firewall. The counter resets when the table is replaced."},
		{Name: "pgha_firewall_bytes_total", Type: Counter, Labels: labelNames("rule"), Help: "Bytes dropped by the firewall."},
		{Name: "pgha_firewall_in_sync", Type: Gauge, Help: "1 while the kernel's rules match the expected rules."},
		{Name: "pgha_firewall_pending_confirm", Type: Gauge, Help: "1 while a firewall change awaits confirmation."},
		{Name: "pgha_firewall_reapplied_total", Type: Counter, Labels: labelNames("reason"),
			Help: "Times that the rules were applied, by reason: start, " +
				"policy (members or settings changed) or drift (another program changed the rules)."},
	}
}
