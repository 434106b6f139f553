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
			Help: "1; the labels are the versions of pgha and Go."},
		{Name: "pgha_start_time_seconds", Type: Gauge, Help: "When pgha started."},
		{Name: "pgha_node_info", Type: Gauge, Labels: labelNames("role"), Help: "1; the role is data or witness."},
		{Name: "pgha_problems", Type: Gauge, Help: "Problems that this node reports of itself: pgha status names them."},
		{Name: "pgha_conditions", Type: Gauge, Labels: labelNames("code", "severity", "member"),
			Help: "Active conditions of the cluster as this node sees them: pgha help conditions lists the codes."},
		{Name: scrapeOK, Type: Gauge, Labels: labelNames("part"),
			Help: "1 if this part of the metrics was read in time; if not, its metrics are missing."},
		{Name: "pgha_restart_pending", Type: Gauge, Help: "Programs that a package has replaced on disk and that still run: pgha upgrade postgres starts the new ones."},
		{Name: "pgha_certificate_expiry_timestamp_seconds", Type: Gauge, Labels: labelNames("certificate"),
			Help: "When a certificate of this node ends. pgha renews it long before; the one named ca is replaced with pgha rotate ca."},
		{Name: "pgha_disk_free_bytes", Type: Gauge, Labels: labelNames("disk"),
			Help: "Free space. data: PostgreSQL's data directory or its WAL, whichever has less; state: etcd and pgha's own files."},
		{Name: "pgha_disk_size_bytes", Type: Gauge, Labels: labelNames("disk"), Help: "Size of the same file system."},
		{Name: "pgha_old_data", Type: Gauge, Labels: labelNames("path"), DataNodeOnly: true,
			Help: "1 for each former data directory that was moved aside: remove it when nobody needs it."},
		{Name: "pgha_join_tokens_active", Type: Gauge, Help: "Tokens that would let a new node join now."},
		{Name: "pgha_api_refused_total", Type: Counter, Labels: labelNames("reason"),
			Help: "Requests to port 8432 that were refused: unauthenticated, forbidden or rate_limited."},
	}
}

func clusterFamilies() []Family {
	return []Family{
		{Name: "pgha_cluster_health", Type: Gauge, Labels: labelNames("state"),
			Help: "1 for what this node sees: healthy, degraded, no_leader or unknown."},
		{Name: "pgha_cluster_survives_node_loss", Type: Gauge, Help: "1 if any one node may be lost now."},
		{Name: "pgha_cluster_paused", Type: Gauge, Help: "1 while automatic failover is off (pgha pause)."},
		{Name: "pgha_cluster_synchronous", Type: Gauge, Help: "1 if commits are set to wait for a replica."},
		{Name: "pgha_cluster_promise_holds", Type: Gauge,
			Help: "1 while that is also so. In a synchronous cluster 0 means: commits are on the primary alone."},
		{Name: "pgha_cluster_promise_weakened", Type: Gauge, Labels: labelNames("commits"),
			Help: "Settings by which confirmed commits may be lost: all, or some roles' and databases'."},
		{Name: "pgha_cluster_leader", Type: Gauge, Labels: labelNames("member"), Help: "1 for the primary, as this node sees it."},
		{Name: "pgha_member_up", Type: Gauge, Labels: labelNames("member"), Help: "1 if the member's pgha answers this node."},
		{Name: "pgha_member_clock_offset_seconds", Type: Gauge, Labels: labelNames("member"),
			Help: "How far the member's clock is ahead of this node's, at least."},
		{Name: "pgha_member_maintenance", Type: Gauge, Labels: labelNames("member"), Help: "1 while the member is in maintenance."},
	}
}

func etcdMemberFamilies() []Family {
	return []Family{
		{Name: "pgha_etcd_has_leader", Type: Gauge, Help: "1 if this node's etcd member knows a leader: there is a majority."},
		{Name: "pgha_etcd_is_leader", Type: Gauge, Help: "1 if it is the leader itself."},
		{Name: "pgha_etcd_voters", Type: Gauge, Help: "Members that vote."},
		{Name: "pgha_etcd_learners", Type: Gauge, Help: "Members that do not vote yet."},
		{Name: "pgha_etcd_voters_up", Type: Gauge, Help: "Voters that have answered this node in the last seconds, itself included."},
		{Name: "pgha_etcd_quorum_margin", Type: Gauge,
			Help: "How many more voters may be lost before nobody can write; below 0 there is no majority."},
	}
}

func gateFamilies() []Family {
	return []Family{
		{Name: "pgha_gate_open", Type: Gauge, Help: "1 if this node's kernel passes clients to PostgreSQL, also to a replica for reading."},
		{Name: "pgha_gate_owner", Type: Gauge, Help: "1 if this node is the one whose PostgreSQL may take writes."},
		{Name: "pgha_gate_remaining_seconds", Type: Gauge, Help: "Time until the kernel shuts the gate, unless it is renewed."},
		{Name: "pgha_gate_promise_seconds", Type: Gauge, Help: "Time limit of a renewal."},
		{Name: renewalDuration, Type: Histogram, Help: "What the owner's renewals took: each is a commit in etcd. At the time limit the gate shuts."},
		{Name: renewalsTotal, Type: Counter, Labels: labelNames("result"),
			Help: "Renewals: ok, failed (no answer in time) or refused (another node is the owner or leader)."},
		{Name: "pgha_gate_fencings_total", Type: Counter,
			Help: "How often the time limit has passed and the kernel has blocked clients. Switchovers do not count."},
		{Name: "pgha_contact_gaps_total", Type: Counter,
			Help: "How often no other member has answered this host for 0.7 s or longer. On a primary with the profile instant, each is a failover."},
		{Name: "pgha_gate_dropped_packets_total", Type: Counter, Help: "Packets to and from PostgreSQL that the shut gate has dropped."},
	}
}

func failoverFamilies() []Family {
	return []Family{
		{Name: "pgha_failovers_total", Type: Counter, Labels: labelNames("kind"), DataNodeOnly: true,
			Help: "Times that this node became the primary since pgha started: by failover or switchover."},
		{Name: "pgha_failover_phase_seconds", Type: Gauge, Labels: labelNames("phase"),
			Help: "What the phases of the last change of the primary took: detect, fence, admit, promote, route."},
		{Name: "pgha_failover_last_timestamp_seconds", Type: Gauge, Help: "When the old primary was last heard of in it."},
	}
}

func postgresFamilies() []Family {
	return []Family{
		{Name: "pgha_postgres_up", Type: Gauge, Help: "1 if PostgreSQL answers."},
		{Name: "pgha_postgres_role", Type: Gauge, Labels: labelNames("role"),
			Help: "1 for what PostgreSQL says it is: primary or replica. Both are 0 while it does not answer."},
		{Name: "pgha_postgres_scrape_ok", Type: Gauge,
			Help: "1 if PostgreSQL has told its statistics for this scrape. If not, the metrics below are missing."},
		{Name: "pgha_postgres_timeline", Type: Gauge, Help: "The timeline that is written or received. Each promotion begins a new one."},
		{Name: "pgha_postgres_wal_position_bytes", Type: Gauge, Help: "How far WAL was written, or on a replica received."},
		{Name: "pgha_postgres_lag_bytes", Type: Gauge,
			Help: "WAL of the primary that this replica has not received; missing while no primary answers."},
		{Name: "pgha_postgres_replay_lag_bytes", Type: Gauge,
			Help: "WAL that this replica has received and not replayed. A promotion replays it first."},
		{Name: "pgha_postgres_lag_seconds", Type: Gauge,
			Help: "How old the data is that a reader finds on this replica; 0 while there is nothing to replay."},
		{Name: "pgha_postgres_replay_stalled_seconds", Type: Gauge, Help: "Duration of a stall of WAL replay; otherwise 0."},
		{Name: "pgha_postgres_writes_blocked", Type: Gauge, Help: "1 while this primary runs but clients cannot commit."},
		{Name: "pgha_postgres_clients_refused", Type: Gauge, Labels: labelNames("rule"),
			Help: "1 while this rule of yours for pg_hba.conf refuses all clients; 0, without a rule, while none does."},
		{Name: "pgha_postgres_pending_restart", Type: Gauge,
			Help: "1 if changed settings wait for a restart: pgha restart --rolling --pending."},
		{Name: "pgha_postgres_standby_lag_bytes", Type: Gauge, Labels: labelNames("standby"),
			Help: "On the primary: WAL that a streaming replica does not have on its disk yet."},
		{Name: "pgha_postgres_slot_active", Type: Gauge, Labels: labelNames("slot"),
			Help: "1 if somebody streams from the replication slot."},
		{Name: "pgha_postgres_slot_retained_bytes", Type: Gauge, Labels: labelNames("slot"),
			Help: "WAL that the slot keeps. It fills the disk if nobody reads it."},
	}
}

func databaseFamilies() []Family {
	return []Family{
		{Name: "pgha_postgres_connections", Type: Gauge, Labels: labelNames("state"),
			Help: "Clients' sessions: active, idle, idle_in_transaction or other."},
		{Name: "pgha_postgres_connections_max", Type: Gauge, Help: "How many there can be (max_connections)."},
		{Name: "pgha_postgres_commits_total", Type: Counter,
			Help: "Commits, without those in the database postgres, where pgha and Patroni ask, unless it is the only one."},
		{Name: "pgha_postgres_rollbacks_total", Type: Counter, Help: "Transactions that were rolled back."},
		{Name: "pgha_postgres_deadlocks_total", Type: Counter, Help: "Deadlocks that PostgreSQL has ended."},
		{Name: "pgha_postgres_locks_waiting", Type: Gauge, Help: "Sessions that wait for a lock."},
		{Name: "pgha_postgres_oldest_transaction_seconds", Type: Gauge, Help: "Age of the oldest open transaction. It holds up vacuum."},
		{Name: "pgha_postgres_wraparound_age", Type: Gauge,
			Help: "Age of the oldest transaction id that is not frozen. Near 2.1e9 PostgreSQL takes no writes."},
		{Name: "pgha_postgres_blocks_read_total", Type: Counter, Help: "Blocks that were not in PostgreSQL's own buffers."},
		{Name: "pgha_postgres_blocks_hit_total", Type: Counter, Help: "Blocks that were."},
		{Name: "pgha_postgres_temp_bytes_total", Type: Counter,
			Help: "Written to temporary files, by queries that need more than work_mem."},
		{Name: "pgha_postgres_database_size_bytes", Type: Gauge, Labels: labelNames("database"),
			Help: "Size of the 20 largest databases, read every few minutes."},
		{Name: "pgha_postgres_checkpoints_total", Type: Counter, Labels: labelNames("kind"),
			Help: "Checkpoints: timed, or requested. Many requested ones mean that max_wal_size is too small."},
		{Name: "pgha_postgres_wal_archived_total", Type: Counter, Help: "WAL files that were archived."},
		{Name: "pgha_postgres_wal_archive_failures_total", Type: Counter, Help: "Failed tries to archive a WAL file."},
		{Name: "pgha_postgres_wal_archive_failing", Type: Gauge,
			Help: "1 if the last try has failed. WAL is kept meanwhile and fills the disk."},
		{Name: "pgha_backup_last_success_timestamp_seconds", Type: Gauge,
			Help: "When the last backup was complete; before the first, when backups were switched on."},
		{Name: "pgha_backup_restorable_from_timestamp_seconds", Type: Gauge, Help: "The earliest time that you can go back to."},
		{Name: "pgha_backup_restorable_to_timestamp_seconds", Type: Gauge, Help: "The latest one: later commits are not in the store yet."},
		{Name: "pgha_backup_size_bytes", Type: Gauge, Help: "Size of the backups in the store, without the WAL between them."},
		{Name: "pgha_backup_overdue", Type: Gauge, Help: "1 while pgha status reports the last backup as too old."},
		{Name: "pgha_backup_store_up", Type: Gauge, Help: "1 if the store could be read, each hour, or each 2 minutes while it is away."},
		{Name: "pgha_backup_key_expiry_timestamp_seconds", Type: Gauge,
			Help: "When the store's key ends. Only a SAS token of Azure tells."},
		{Name: "pgha_backup_wal_waiting_seconds", Type: Gauge,
			Help: "For how long the oldest WAL file has waited to be stored; 0 if none waits."},
		{Name: "pgha_backup_disk_lasts_seconds", Type: Gauge,
			Help: "Time until waiting WAL is given up, at the present rate; there while WAL waits and the disk is over 70 % full."},
		{Name: "pgha_backup_wal_gaps", Type: Gauge, Help: "Gaps in the store's WAL after the last full backup: nothing after a gap can be restored."},
		{Name: "pgha_backup_check_ok", Type: Gauge, Help: "1 if the last restore check has found nothing wrong."},
		{Name: "pgha_backup_check_last_success_timestamp_seconds", Type: Gauge,
			Help: "When one last found nothing wrong; before the first, when backups were switched on."},
		{Name: "pgha_backup_check_duration_seconds", Type: Gauge, Help: "How long the last one took to restore."},
		{Name: "pgha_postgres_wal_directory_bytes", Type: Gauge, Help: "Size of all WAL files, read every few minutes."},
		{Name: "pgha_postgres_checksum_failures_total", Type: Counter,
			Help: "Blocks that were read with a wrong checksum: the disk, or something below it, is broken."},
	}
}

func proxyFamilies() []Family {
	return []Family{
		{Name: "pgha_proxy_up", Type: Gauge, Help: "1 if this node's HAProxy answers."},
		{Name: "pgha_proxy_server_up", Type: Gauge, Labels: labelNames("proxy", "server"),
			Help: "1 if it leads clients to that data node: rw to the primary, ro to replicas."},
		{Name: "pgha_proxy_sessions", Type: Gauge, Labels: labelNames("proxy"), Help: "Clients' sessions through it now."},
		{Name: "pgha_proxy_sessions_max", Type: Gauge, Labels: labelNames("proxy"), Help: "How many there can be; further clients wait."},
		{Name: "pgha_proxy_sessions_total", Type: Counter, Labels: labelNames("proxy"),
			Help: "Sessions since it has loaded its configuration."},
		{Name: "pgha_proxy_queue", Type: Gauge, Labels: labelNames("proxy"), Help: "Clients that wait for a server."},
		{Name: "pgha_proxy_bytes_total", Type: Counter, Labels: labelNames("proxy", "direction"),
			Help: "Bytes from clients (in) and to them (out)."},
	}
}

func childFamilies() []Family {
	return []Family{
		{Name: "pgha_child_up", Type: Gauge, Labels: labelNames("child"), Help: "1 if the process runs."},
		{Name: "pgha_child_restarts_total", Type: Counter, Labels: labelNames("child"),
			Help: "How often it was started again since pgha started."},
		{Name: "pgha_child_memory_bytes", Type: Gauge, Labels: labelNames("child"),
			Help: "Memory of all its processes; what they share counts once."},
		{Name: "pgha_child_cpu_seconds_total", Type: Counter, Labels: labelNames("child"), Help: "Processor time that they have used."},
	}
}

func firewallFamilies() []Family {
	return []Family{
		{Name: "pgha_firewall_packets_total", Type: Counter, Labels: labelNames("rule"),
			Help: "Packets that were dropped. A new table starts at 0."},
		{Name: "pgha_firewall_bytes_total", Type: Counter, Labels: labelNames("rule"), Help: "Their bytes."},
		{Name: "pgha_firewall_in_sync", Type: Gauge, Help: "1 while the kernel holds the rules that it should."},
		{Name: "pgha_firewall_pending_confirm", Type: Gauge, Help: "1 while a change is on trial and waits for its confirmation."},
		{Name: "pgha_firewall_reapplied_total", Type: Counter, Labels: labelNames("reason"),
			Help: "How often the table was written: at the start, by policy (nodes or settings have changed), after drift (another program had changed it)."},
	}
}
