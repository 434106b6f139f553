package grafana

import (
	"strings"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
)

type row struct {
	title  string
	panels []cog.Builder[dashboard.Panel]
}

// rows returns the rows in the order that an on-call operator needs: current state, history, risk to data, then causes.
func rows() []row {
	return []row{
		{"Now", statusPanels()},
		{"History", historyPanels()},
		{"Replication", replicationPanels()},
		{"Backups", backupPanels()},
		{"PostgreSQL", postgresPanels()},
		{"Clients (HAProxy)", proxyPanels()},
		{"etcd and fencing", etcdPanels()},
		{"Hosts", hostPanels()},
		{"Security", securityPanels()},
	}
}

func statusPanels() []cog.Builder[dashboard.Panel] {
	yes, no := thresholds(red, step{1, green}), thresholds(green, step{1, red})
	return []cog.Builder[dashboard.Panel]{
		statPanel("Cluster", "The health that pgha status reports, from the nodes that can reach the cluster.", query{
			`max(3 * pgha_cluster_health{CLUSTER,state="healthy"} or 2 * pgha_cluster_health{CLUSTER,state="degraded"} or pgha_cluster_health{CLUSTER,state="no_leader"})`, "",
		}).Mappings(mappings([]state{{"3", "HEALTHY", green}, {"2", "DEGRADED", orange}, {"1", "NO LEADER", red}, {"0", "UNKNOWN", red}})),
		statPanel("Primary", "The node that accepts writes: it holds the write lease and is not fenced.", query{
			`count by (node) (pgha_gate_open{CLUSTER} * pgha_gate_owner{CLUSTER} == 1) or label_replace(vector(0) unless on () (pgha_gate_open{CLUSTER} * pgha_gate_owner{CLUSTER} == 1), "node", "NONE", "", "")`, "{{node}}",
		}).TextMode("name").Thresholds(yes),
		statPanel("Survives node loss", "Whether the cluster would survive the loss of any one node now. If not, "+
			"pgha status names the node and the remedy.", query{
			`max(pgha_cluster_survives_node_loss{CLUSTER})`, "",
		}).Mappings(mappings([]state{{"1", "yes", green}, {"0", "NO", orange}})),
		statPanel("Commits are on", "With synchronous replication every acknowledged commit is on two nodes, unless no replica is in sync.", query{
			`max(pgha_cluster_synchronous{CLUSTER}) * (1 + max(pgha_cluster_promise_holds{CLUSTER}))`, "",
		}).Mappings(mappings([]state{{"2", "2 nodes", green}, {"1", "1 NODE", red}, {"0", "async", blue}})),
		statPanel("Write lease left", "Time until the primary is fenced, unless it renews its write lease in etcd.", query{
			`max(pgha_gate_remaining_seconds{CLUSTER} and on (node) pgha_gate_owner{CLUSTER} == 1) or vector(0)`, "",
		}).Unit("s").Decimals(1).Thresholds(thresholds(red, step{0.5, orange}, step{1, green})),
		statPanel("Quorum margin", "The number of etcd voters that can still fail before writes stop.", query{
			`min(pgha_etcd_quorum_margin{CLUSTER})`, "",
		}).Thresholds(thresholds(red, step{0, orange}, step{1, green})),
		statPanel("Last failover", "Time of the last failover or switchover.", query{
			`max(pgha_failover_last_timestamp_seconds{CLUSTER} * 1000) or vector(0)`, "",
		}).Unit("dateTimeFromNow").Mappings(mappings([]state{{"0", "none", green}})),
		statPanel("Alerts", "The number of pgha alerts that are firing.", query{
			`count(ALERTS{CLUSTER,alertname=~"Pgha.+",alertstate="firing"}) or vector(0)`, "",
		}).Thresholds(no),
	}
}

func historyPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		timelinePanel("PostgreSQL", "The role that PostgreSQL reports. A witness has none.", 6, fullWidth/2,
			[]state{{"2", "primary", blue}, {"1", "replica", green}, {"0", "down", red}},
			query{`max by (node) (2 * pgha_postgres_role{NODES,role="primary"} or pgha_postgres_role{NODES,role="replica"} or 0 * pgha_postgres_up{NODES})`, "{{node}}"}),
		timelinePanel("Fencing", "The client access that the node's fencing gate allows. A fenced primary accepts no writes.", 6, fullWidth/2,
			[]state{{"2", "read-write", blue}, {"1", "read-only", green}, {"0", "fenced", red}},
			query{`max by (node) (pgha_gate_open{NODES} * (1 + pgha_gate_owner{NODES}))`, "{{node}}"}),
		timelinePanel("Nodes", "Reachability, as reported by most nodes.", 6, fullWidth/2,
			[]state{{"1", "up", green}, {"0", "DOWN", red}},
			query{`avg by (member) (pgha_member_up{CLUSTER}) >= bool 0.5`, "{{member}}"}),
		graphPanel("Phases of the last failover", "Write downtime: detecting the failure, fencing the old primary, "+
			"promoting the replica and rerouting clients.", "s",
			query{`max by (phase) (pgha_failover_phase_seconds{CLUSTER}) or label_replace(vector(0), "phase", "none yet", "", "") unless on () pgha_failover_phase_seconds{CLUSTER}`, "{{phase}}"}).
			Span(fullWidth / 2).Height(6),
	}
}

func replicationPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Replication lag (bytes)", "WAL that the primary has written and the replica has not received.", "bytes",
			query{`pgha_postgres_standby_lag_bytes{CLUSTER}`, "{{standby}}"}),
		graphPanel("Replication lag (time)", "Age of the data served on port 5433. It also grows while the primary is idle.", "s",
			query{`pgha_postgres_lag_seconds{NODES}`, "{{node}}"}),
		graphPanel("WAL written", "", "Bps",
			query{`rate(pgha_postgres_wal_position_bytes{NODES}[$__rate_interval])`, "{{node}}"}),
		graphPanel("WAL retained by slots", "At a third of the disk, PostgreSQL invalidates the slot, "+
			"and its replica must be reinitialized.", "bytes",
			query{`pgha_postgres_slot_retained_bytes{NODES}`, "{{node}} {{slot}}"}),
		graphPanel("WAL on disk", "", "bytes", query{`pgha_postgres_wal_directory_bytes{NODES}`, "{{node}}"}),
		graphPanel("Archive", "WAL files per minute. Failed attempts are retried.", "short",
			query{`60 * rate(pgha_postgres_wal_archived_total{NODES}[$__rate_interval])`, "{{node}} archived"},
			query{`60 * rate(pgha_postgres_wal_archive_failures_total{NODES}[$__rate_interval])`, "{{node}} failed"}),
	}
}

// backupPanels returns panels that show 0 without backups, so an empty panel means that the metrics could not be read.
func backupPanels() []cog.Builder[dashboard.Panel] {
	since := func(metric string) string {
		return "time() - max(" + metric + "_timestamp_seconds{CLUSTER}) or vector(0)"
	}
	labeled := func(label, expr string) string {
		return `label_replace(` + expr + ` or vector(-1), "is", "` + label + `", "", "")`
	}
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Point-in-time recovery window", "Age of the earliest and latest restorable times. "+
			"The latest is one or two minutes old while WAL archiving works.", "s",
			query{since("pgha_backup_restorable_from"), "from"}, query{since("pgha_backup_restorable_to"), "to"}),
		graphPanel("Time since last success", "A backup runs daily, and a restore check weekly.", "s",
			query{since("pgha_backup_last_success"), "backup"}, query{since("pgha_backup_check_last_success"), "restore check"}),
		timelinePanel("Backup health", "Whether the backup repository is readable, its WAL has no gaps, "+
			"and the last restore check passed.", 7, fullWidth/3,
			[]state{{"1", "yes", green}, {"0", "NO", red}, {"-1", "none yet", grey}},
			query{strings.Join([]string{
				labeled("repository", "max(pgha_backup_store_up{CLUSTER})"), labeled("WAL", "max(pgha_backup_wal_gaps{CLUSTER}) == bool 0"),
				labeled("restore check", "min(pgha_backup_check_ok{CLUSTER})"),
			}, " or "), "{{is}}"}),
		graphPanel("WAL archiving delay", "Investigate a delay of more than 10 minutes.", "s",
			query{`max(pgha_backup_wal_waiting_seconds{CLUSTER}) or vector(0)`, "oldest file"}),
		graphPanel("Restore time", "The time that the last restore check took to restore the database.", "s",
			query{`max(pgha_backup_check_duration_seconds{CLUSTER}) or vector(0)`, "restore"}),
		graphPanel("Backup size", "Size in the backup repository, excluding archived WAL.", "bytes",
			query{`max(pgha_backup_size_bytes{CLUSTER}) or vector(0)`, "backups"}),
	}
}

func postgresPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Transactions", "", "ops",
			query{`rate(pgha_postgres_commits_total{NODES}[$__rate_interval])`, "{{node}} commits"},
			query{`rate(pgha_postgres_rollbacks_total{NODES}[$__rate_interval])`, "{{node}} rollbacks"}),
		stacked(graphPanel("Connections", "At max_connections, new clients are refused.", "short",
			query{`pgha_postgres_connections{NODES}`, "{{node}} {{state}}"})),
		graphPanel("Connection usage", "", "percentunit",
			query{`sum by (node) (pgha_postgres_connections{NODES}) / sum by (node) (pgha_postgres_connections_max{NODES})`, "{{node}}"}).Max(1),
		graphPanel("Oldest transaction", "A long transaction holds its locks and prevents vacuum from removing dead rows.", "s",
			query{`pgha_postgres_oldest_transaction_seconds{NODES}`, "{{node}}"}),
		graphPanel("Lock waits and deadlocks", "", "short",
			query{`pgha_postgres_locks_waiting{NODES}`, "{{node}} waiting"},
			query{`increase(pgha_postgres_deadlocks_total{NODES}[$__rate_interval])`, "{{node}} deadlocks"}),
		graphPanel("Cache hit ratio", "The share of blocks found in shared buffers.", "percentunit",
			query{`sum by (node) (rate(pgha_postgres_blocks_hit_total{NODES}[$__rate_interval])) / clamp_min(sum by (node) (rate(pgha_postgres_blocks_hit_total{NODES}[$__rate_interval]) + rate(pgha_postgres_blocks_read_total{NODES}[$__rate_interval])), 1)`, "{{node}}"}).Max(1),
		graphPanel("Temporary files", "Sorts and joins that did not fit into work_mem.", "Bps",
			query{`rate(pgha_postgres_temp_bytes_total{NODES}[$__rate_interval])`, "{{node}}"}),
		graphPanel("Checkpoints", "Per minute. Many requested checkpoints mean that max_wal_size is too small for the load.", "short",
			query{`60 * rate(pgha_postgres_checkpoints_total{NODES}[$__rate_interval])`, "{{node}} {{kind}}"}),
		graphPanel("Transaction ID age", "At 2.1 billion, PostgreSQL refuses writes. Vacuum keeps the age near 200 million.", "short",
			query{`pgha_postgres_wraparound_age{NODES}`, "{{node}}"}),
		graphPanel("Databases", "The largest databases on the primary.", "bytes",
			query{`max by (database) (pgha_postgres_database_size_bytes{CLUSTER})`, "{{database}}"}).Span(fullWidth / 2),
		graphPanel("Checksum failures", "Pages read with a wrong checksum. Any value above 0 requires action.", "short",
			query{`pgha_postgres_checksum_failures_total{NODES}`, "{{node}}"}).Span(fullWidth / 2),
	}
}

func proxyPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Sessions", "rw routes to the primary, ro to a replica.", "short",
			query{`pgha_proxy_sessions{NODES}`, "{{node}} {{proxy}}"}),
		graphPanel("HAProxy queue", "Connections are queued during a switchover, and when a limit is reached.", "short",
			query{`pgha_proxy_queue{NODES}`, "{{node}} {{proxy}}"}),
		graphPanel("Traffic", "", "Bps",
			query{`rate(pgha_proxy_bytes_total{NODES}[$__rate_interval])`, "{{node}} {{proxy}} {{direction}}"}),
		timelinePanel("Routing", "The servers that each HAProxy considers up. For rw, only the primary is up.", 7, fullWidth,
			[]state{{"1", "yes", green}, {"0", "no", grey}},
			query{`pgha_proxy_server_up{NODES}`, "{{node}} {{proxy}} to {{server}}"}),
	}
}

func etcdPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Write lease left", "The lease is renewed every half second. At 0, the primary is fenced and a replica is promoted.", "s",
			query{`min_over_time(pgha_gate_remaining_seconds{NODES}[$__rate_interval]) and on (node) pgha_gate_owner{CLUSTER} == 1`, "{{node}} left"},
			query{`pgha_gate_promise_seconds{NODES} and on (node) pgha_gate_owner{CLUSTER} == 1`, "{{node}} duration"}),
		graphPanel("Lease renewal latency (p99)", "", "s",
			query{`histogram_quantile(0.99, sum by (node, le) (rate(pgha_gate_heartbeat_duration_seconds_bucket{NODES}[$__rate_interval]))) >= 0 or 0 * sum by (node) (pgha_gate_owner{NODES})`, "{{node}}"}),
		graphPanel("Failed lease renewals", "Per minute.", "short",
			query{`60 * sum by (node, result) (rate(pgha_gate_heartbeats_total{NODES,result!="ok"}[$__rate_interval]))`, "{{node}} {{result}}"}),
		graphPanel("etcd disk latency (p99)", "Latency above 0.1 s can trigger elections.", "s",
			query{`histogram_quantile(0.99, sum by (node, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{NODES}[$__rate_interval])))`, "{{node}} log"},
			query{`histogram_quantile(0.99, sum by (node, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket{NODES}[$__rate_interval])))`, "{{node}} database"}),
		graphPanel("Round-trip time between nodes (p99)", "Measured every two minutes.", "s",
			query{`histogram_quantile(0.99, sum by (node, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket{NODES}[10m])))`, "{{node}}"}),
		graphPanel("etcd leader changes", "The etcd leader is independent of the primary. "+
			"Frequent changes indicate slow disks or an unreliable network.", "short",
			query{`increase(etcd_server_leader_changes_seen_total{NODES}[$__rate_interval])`, "{{node}}"}),
		graphPanel("etcd quota usage", "", "percentunit",
			query{`etcd_mvcc_db_total_size_in_bytes{NODES} / etcd_server_quota_backend_bytes{NODES}`, "{{node}}"}).Max(1),
		graphPanel("Voters", "", "short",
			query{`max(pgha_etcd_voters{CLUSTER})`, "voters"}, query{`max(pgha_etcd_voters_up{CLUSTER})`, "voters up"},
			query{`max(pgha_etcd_learners{CLUSTER})`, "learners"}),
		graphPanel("Clock offset", "Measured by the other nodes. A new node can join only if its offset is within 5 s.", "s",
			query{`quantile by (member) (0.5, abs(pgha_member_clock_offset_seconds{CLUSTER}))`, "{{member}}"}),
	}
}

func hostPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Disk usage", "data: PostgreSQL with its WAL. state: etcd. At 95 % a primary switches over.", "percentunit",
			query{`1 - pgha_disk_free_bytes{NODES} / pgha_disk_size_bytes{NODES}`, "{{node}} {{disk}}"}).Max(1),
		graphPanel("Memory", "", "bytes",
			query{`pgha_child_memory_bytes{NODES}`, "{{node}} {{child}}"}, query{`process_resident_memory_bytes{NODES}`, "{{node}} pgha"}),
		graphPanel("CPU", "In cores.", "short",
			query{`rate(pgha_child_cpu_seconds_total{NODES}[$__rate_interval])`, "{{node}} {{child}}"},
			query{`rate(process_cpu_seconds_total{NODES}[$__rate_interval])`, "{{node}} pgha"}),
		graphPanel("Process restarts", "Restarts of Patroni or HAProxy by pgha.", "short",
			query{`increase(pgha_child_restarts_total{NODES}[$__rate_interval])`, "{{node}} {{child}}"}).Span(fullWidth / 2),
		graphPanel("Pending restarts", "Upgraded binaries and changed PostgreSQL settings that need a restart.", "short",
			query{`pgha_restart_pending{NODES}`, "{{node}} binaries"},
			query{`pgha_postgres_pending_restart{NODES}`, "{{node}} settings"}).Span(fullWidth / 2),
	}
}

func securityPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Dropped by the firewall", "Packets per second, by rule.", "pps",
			query{`rate(pgha_firewall_packets_total{NODES}[$__rate_interval])`, "{{node}} {{rule}}"}),
		graphPanel("Refused by the API", "Per minute.", "short",
			query{`60 * rate(pgha_api_refused_total{NODES}[$__rate_interval])`, "{{node}} {{reason}}"}),
		graphPanel("Certificates expire in", "Certificates are renewed automatically 30 days before they expire.", "s",
			query{`min by (node) (pgha_certificate_expiry_timestamp_seconds{NODES}) - time()`, "{{node}}"}),
		graphPanel("Active join tokens", "Port 8432 is open to all addresses while a token is active.", "short",
			query{`max(pgha_join_tokens_active{CLUSTER})`, "tokens"}).Span(fullWidth / 2),
		timelinePanel("Firewall in sync", "pgha reapplies its rules if they are changed.", 7, fullWidth/2,
			[]state{{"1", "yes", green}, {"0", "NO", red}}, query{`pgha_firewall_in_sync{NODES}`, "{{node}}"}),
	}
}
