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
		{"What happened", historyPanels()},
		{"Replication: what the loss of the primary would cost", replicationPanels()},
		{"Backups: what an accident would cost", backupPanels()},
		{"PostgreSQL", postgresPanels()},
		{"Clients (HAProxy)", proxyPanels()},
		{"Agreement (etcd and the gate)", etcdPanels()},
		{"Hosts", hostPanels()},
		{"Security", securityPanels()},
	}
}

func statusPanels() []cog.Builder[dashboard.Panel] {
	yes, no := thresholds(red, step{1, green}), thresholds(green, step{1, red})
	return []cog.Builder[dashboard.Panel]{
		statPanel("Cluster", "The verdict of pgha status, by the nodes that see the cluster.", query{
			`max(3 * pgha_cluster_health{CLUSTER,state="healthy"} or 2 * pgha_cluster_health{CLUSTER,state="degraded"} or pgha_cluster_health{CLUSTER,state="no_leader"})`, "",
		}).Mappings(mappings([]state{{"3", "HEALTHY", green}, {"2", "DEGRADED", orange}, {"1", "NO LEADER", red}, {"0", "UNKNOWN", red}})),
		statPanel("Primary", "The node that clients can write on: its kernel lets them through, and the cluster has admitted it.", query{
			`count by (node) (pgha_gate_open{CLUSTER} * pgha_gate_owner{CLUSTER} == 1) or label_replace(vector(0) unless on () (pgha_gate_open{CLUSTER} * pgha_gate_owner{CLUSTER} == 1), "node", "NOBODY", "", "")`, "{{node}}",
		}).TextMode("name").Thresholds(yes),
		statPanel("One node may be lost", "Whether the loss of any one node would be survived now. If not, pgha status says which and what to do.", query{
			`max(pgha_cluster_survives_node_loss{CLUSTER})`, "",
		}).Mappings(mappings([]state{{"1", "yes", green}, {"0", "NO", orange}})),
		statPanel("Commits are on", "With synchronous replication every acknowledged commit is on two nodes, unless no replica is in sync.", query{
			`max(pgha_cluster_synchronous{CLUSTER}) * (1 + max(pgha_cluster_promise_holds{CLUSTER}))`, "",
		}).Mappings(mappings([]state{{"2", "2 nodes", green}, {"1", "1 NODE", red}, {"0", "async", blue}})),
		statPanel("Promise left", "How long the primary stays open for clients without another commit in etcd.", query{
			`max(pgha_gate_remaining_seconds{CLUSTER} and on (node) pgha_gate_owner{CLUSTER} == 1) or vector(0)`, "",
		}).Unit("s").Decimals(1).Thresholds(thresholds(red, step{0.5, orange}, step{1, green})),
		statPanel("Voters to spare", "How many of etcd's voters may still be lost before nobody can write.", query{
			`min(pgha_etcd_quorum_margin{CLUSTER})`, "",
		}).Thresholds(thresholds(red, step{0, orange}, step{1, green})),
		statPanel("Last failover", "Or switchover.", query{
			`max(pgha_failover_last_timestamp_seconds{CLUSTER} * 1000) or vector(0)`, "",
		}).Unit("dateTimeFromNow").Mappings(mappings([]state{{"0", "none", green}})),
		statPanel("Alerts", "Of pgha's rules, firing now.", query{
			`count(ALERTS{CLUSTER,alertname=~"Pgha.+",alertstate="firing"}) or vector(0)`, "",
		}).Thresholds(no),
	}
}

func historyPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		timelinePanel("PostgreSQL", "Roles as PostgreSQL itself has them. A witness has none.", 6, fullWidth/2,
			[]state{{"2", "primary", blue}, {"1", "replica", green}, {"0", "down", red}},
			query{`max by (node) (2 * pgha_postgres_role{NODES,role="primary"} or pgha_postgres_role{NODES,role="replica"} or 0 * pgha_postgres_up{NODES})`, "{{node}}"}),
		timelinePanel("Gate", "What the node's kernel lets clients do. Shut on the primary: nobody can write.", 6, fullWidth/2,
			[]state{{"2", "open for writing", blue}, {"1", "open for reading", green}, {"0", "shut", red}},
			query{`max by (node) (pgha_gate_open{NODES} * (1 + pgha_gate_owner{NODES}))`, "{{node}}"}),
		timelinePanel("Nodes", "What the majority of the nodes sees.", 6, fullWidth/2,
			[]state{{"1", "up", green}, {"0", "DOWN", red}},
			query{`avg by (member) (pgha_member_up{CLUSTER}) >= bool 0.5`, "{{member}}"}),
		graphPanel("The last failover, by phases", "How long nobody could write: noticing it, waiting until the old primary was surely shut out, promoting, leading clients over.", "s",
			query{`max by (phase) (pgha_failover_phase_seconds{CLUSTER}) or label_replace(vector(0), "phase", "none yet", "", "") unless on () pgha_failover_phase_seconds{CLUSTER}`, "{{phase}}"}).
			Span(fullWidth / 2).Height(6),
	}
}

func replicationPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Not yet on the replica", "What the primary has written and the replica has not received.", "bytes",
			query{`pgha_postgres_standby_lag_bytes{CLUSTER}`, "{{standby}}"}),
		graphPanel("Replica is behind by", "How old the data is that port 5433 answers with. It grows on an idle primary too.", "s",
			query{`pgha_postgres_lag_seconds{NODES}`, "{{node}}"}),
		graphPanel("WAL written", "", "Bps",
			query{`rate(pgha_postgres_wal_position_bytes{NODES}[$__rate_interval])`, "{{node}}"}),
		graphPanel("WAL held back by slots", "At a third of the disk PostgreSQL gives a slot up, and its replica has to be copied again.", "bytes",
			query{`pgha_postgres_slot_retained_bytes{NODES}`, "{{node}} {{slot}}"}),
		graphPanel("WAL on disk", "", "bytes", query{`pgha_postgres_wal_directory_bytes{NODES}`, "{{node}}"}),
		graphPanel("Archive", "Files per minute. Failures are tried again.", "short",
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
		graphPanel("One can go back to", "How long ago the earliest and the latest time are. The latest is a minute or two ago as long as WAL reaches the store.", "s",
			query{since("pgha_backup_restorable_from"), "from"}, query{since("pgha_backup_restorable_to"), "to"}),
		graphPanel("Since the last one", "A backup is made each day, and a restore tried each week.", "s",
			query{since("pgha_backup_last_success"), "backup"}, query{since("pgha_backup_check_last_success"), "restore check"}),
		timelinePanel("Are they good?", "The store could be read, no WAL is missing in it, and the last restore check has found everything whole.", 7, fullWidth/3,
			[]state{{"1", "yes", green}, {"0", "NO", red}, {"-1", "none yet", grey}},
			query{strings.Join([]string{
				labeled("store", "max(pgha_backup_store_up{CLUSTER})"), labeled("WAL", "max(pgha_backup_wal_gaps{CLUSTER}) == bool 0"),
				labeled("restore check", "min(pgha_backup_check_ok{CLUSTER})"),
			}, " or "), "{{is}}"}),
		graphPanel("WAL waits for the store", "Above 10 minutes somebody should look.", "s",
			query{`max(pgha_backup_wal_waiting_seconds{CLUSTER}) or vector(0)`, "the oldest"}),
		graphPanel("A restore takes", "As long as the last restore check took until the database was there.", "s",
			query{`max(pgha_backup_check_duration_seconds{CLUSTER}) or vector(0)`, "restore"}),
		graphPanel("Size in the store", "Without the WAL between the backups.", "bytes",
			query{`max(pgha_backup_size_bytes{CLUSTER}) or vector(0)`, "backups"}),
	}
}

func postgresPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Transactions", "", "ops",
			query{`rate(pgha_postgres_commits_total{NODES}[$__rate_interval])`, "{{node}} commits"},
			query{`rate(pgha_postgres_rollbacks_total{NODES}[$__rate_interval])`, "{{node}} rollbacks"}),
		stacked(graphPanel("Connections", "At the maximum clients are refused.", "short",
			query{`pgha_postgres_connections{NODES}`, "{{node}} {{state}}"})),
		graphPanel("Connections, of what is allowed", "", "percentunit",
			query{`sum by (node) (pgha_postgres_connections{NODES}) / sum by (node) (pgha_postgres_connections_max{NODES})`, "{{node}}"}).Max(1),
		graphPanel("Oldest transaction", "It keeps vacuum from removing rows, and holds its locks.", "s",
			query{`pgha_postgres_oldest_transaction_seconds{NODES}`, "{{node}}"}),
		graphPanel("Waiting for locks, and deadlocks", "", "short",
			query{`pgha_postgres_locks_waiting{NODES}`, "{{node}} waiting"},
			query{`increase(pgha_postgres_deadlocks_total{NODES}[$__rate_interval])`, "{{node}} deadlocks"}),
		graphPanel("Read from memory", "The part of blocks that PostgreSQL found in its own memory.", "percentunit",
			query{`sum by (node) (rate(pgha_postgres_blocks_hit_total{NODES}[$__rate_interval])) / clamp_min(sum by (node) (rate(pgha_postgres_blocks_hit_total{NODES}[$__rate_interval]) + rate(pgha_postgres_blocks_read_total{NODES}[$__rate_interval])), 1)`, "{{node}}"}).Max(1),
		graphPanel("Temporary files", "Sorts and joins that did not fit into work_mem.", "Bps",
			query{`rate(pgha_postgres_temp_bytes_total{NODES}[$__rate_interval])`, "{{node}}"}),
		graphPanel("Checkpoints", "Per minute. Many that were requested: max_wal_size is small for the load.", "short",
			query{`60 * rate(pgha_postgres_checkpoints_total{NODES}[$__rate_interval])`, "{{node}} {{kind}}"}),
		graphPanel("Age of transaction ids", "At 2.1 billion PostgreSQL refuses writes. Vacuum keeps it near 200 million.", "short",
			query{`pgha_postgres_wraparound_age{NODES}`, "{{node}}"}),
		graphPanel("Databases", "The largest ones, on the primary.", "bytes",
			query{`max by (database) (pgha_postgres_database_size_bytes{CLUSTER})`, "{{database}}"}).Span(fullWidth / 2),
		graphPanel("Damaged pages", "Pages whose checksum was wrong when they were read. Anything but 0 is a reason to act.", "short",
			query{`pgha_postgres_checksum_failures_total{NODES}`, "{{node}}"}).Span(fullWidth / 2),
	}
}

func proxyPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Sessions", "rw leads to the primary, ro to a replica.", "short",
			query{`pgha_proxy_sessions{NODES}`, "{{node}} {{proxy}}"}),
		graphPanel("Waiting in HAProxy", "Connections are held back during a switchover, and when a limit is reached.", "short",
			query{`pgha_proxy_queue{NODES}`, "{{node}} {{proxy}}"}),
		graphPanel("Traffic", "", "Bps",
			query{`rate(pgha_proxy_bytes_total{NODES}[$__rate_interval])`, "{{node}} {{proxy}} {{direction}}"}),
		timelinePanel("Where clients are led to", "What each HAProxy takes for usable. For rw that is the primary alone.", 7, fullWidth,
			[]state{{"1", "yes", green}, {"0", "no", grey}},
			query{`pgha_proxy_server_up{NODES}`, "{{node}} {{proxy}} to {{server}}"}),
	}
}

func etcdPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Promise left", "Renewed each half second. At 0 the kernel shuts clients out, and a replica takes over.", "s",
			query{`min_over_time(pgha_gate_remaining_seconds{NODES}[$__rate_interval]) and on (node) pgha_gate_owner{CLUSTER} == 1`, "{{node}} left"},
			query{`pgha_gate_promise_seconds{NODES} and on (node) pgha_gate_owner{CLUSTER} == 1`, "{{node}} promised"}),
		graphPanel("Renewals, the slowest in a hundred", "", "s",
			query{`histogram_quantile(0.99, sum by (node, le) (rate(pgha_gate_heartbeat_duration_seconds_bucket{NODES}[$__rate_interval]))) >= 0 or 0 * sum by (node) (pgha_gate_owner{NODES})`, "{{node}}"}),
		graphPanel("Renewals that failed", "Per minute.", "short",
			query{`60 * sum by (node, result) (rate(pgha_gate_heartbeats_total{NODES,result!="ok"}[$__rate_interval]))`, "{{node}} {{result}}"}),
		graphPanel("etcd's disk, the slowest write in a hundred", "Above 0.1 s elections begin.", "s",
			query{`histogram_quantile(0.99, sum by (node, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{NODES}[$__rate_interval])))`, "{{node}} log"},
			query{`histogram_quantile(0.99, sum by (node, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket{NODES}[$__rate_interval])))`, "{{node}} database"}),
		graphPanel("Between the nodes, the slowest answer in a hundred", "Measured every two minutes.", "s",
			query{`histogram_quantile(0.99, sum by (node, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket{NODES}[10m])))`, "{{node}}"}),
		graphPanel("etcd's leader has changed", "It has nothing to do with the primary. Many changes: slow disks, or a bad network.", "short",
			query{`increase(etcd_server_leader_changes_seen_total{NODES}[$__rate_interval])`, "{{node}}"}),
		graphPanel("etcd's database, of what is allowed", "", "percentunit",
			query{`etcd_mvcc_db_total_size_in_bytes{NODES} / etcd_server_quota_backend_bytes{NODES}`, "{{node}}"}).Max(1),
		graphPanel("Voters", "", "short",
			query{`max(pgha_etcd_voters{CLUSTER})`, "voters"}, query{`max(pgha_etcd_voters_up{CLUSTER})`, "of them up"},
			query{`max(pgha_etcd_learners{CLUSTER})`, "learners"}),
		graphPanel("Clocks are apart by", "As the other nodes see it. A new node may join within 5 s only.", "s",
			query{`quantile by (member) (0.5, abs(pgha_member_clock_offset_seconds{CLUSTER}))`, "{{member}}"}),
	}
}

func hostPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Disks, part in use", "data: PostgreSQL with its WAL. state: etcd. At 95 % a primary switches over.", "percentunit",
			query{`1 - pgha_disk_free_bytes{NODES} / pgha_disk_size_bytes{NODES}`, "{{node}} {{disk}}"}).Max(1),
		graphPanel("Memory", "", "bytes",
			query{`pgha_child_memory_bytes{NODES}`, "{{node}} {{child}}"}, query{`process_resident_memory_bytes{NODES}`, "{{node}} pgha"}),
		graphPanel("Processor", "In cores.", "short",
			query{`rate(pgha_child_cpu_seconds_total{NODES}[$__rate_interval])`, "{{node}} {{child}}"},
			query{`rate(process_cpu_seconds_total{NODES}[$__rate_interval])`, "{{node}} pgha"}),
		graphPanel("Started again by pgha", "How often Patroni or HAProxy had to be.", "short",
			query{`increase(pgha_child_restarts_total{NODES}[$__rate_interval])`, "{{node}} {{child}}"}).Span(fullWidth / 2),
		graphPanel("Waits for a restart", "Programs whose package was replaced, and settings of PostgreSQL.", "short",
			query{`pgha_restart_pending{NODES}`, "{{node}} programs"},
			query{`pgha_postgres_pending_restart{NODES}`, "{{node}} settings"}).Span(fullWidth / 2),
	}
}

func securityPanels() []cog.Builder[dashboard.Panel] {
	return []cog.Builder[dashboard.Panel]{
		graphPanel("Dropped by the firewall", "Packets per second, by rule.", "pps",
			query{`rate(pgha_firewall_packets_total{NODES}[$__rate_interval])`, "{{node}} {{rule}}"}),
		graphPanel("Refused by the API", "Per minute.", "short",
			query{`60 * rate(pgha_api_refused_total{NODES}[$__rate_interval])`, "{{node}} {{reason}}"}),
		graphPanel("Certificates end in", "They renew themselves when 30 days are left.", "s",
			query{`min by (node) (pgha_certificate_expiry_timestamp_seconds{NODES}) - time()`, "{{node}}"}),
		graphPanel("Join tokens that can be used", "Port 8432 is open to everybody meanwhile.", "short",
			query{`max(pgha_join_tokens_active{CLUSTER})`, "tokens"}).Span(fullWidth / 2),
		timelinePanel("Firewall is as it should be", "pgha puts it back when somebody changes it.", 7, fullWidth/2,
			[]state{{"1", "yes", green}, {"0", "NO", red}}, query{`pgha_firewall_in_sync{NODES}`, "{{node}}"}),
	}
}
