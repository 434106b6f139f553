# Alert rules for clusters of pgha. One copy serves any number of clusters.
#
# They need the labels cluster and node on every series, and job="pgha" on up:
# "pgha monitoring export" writes a scrape configuration that sets them.
#
# critical: clients cannot write, or the only copy of some data is at risk, and
#   recovery is not automatic. Page the on-call engineer.
# warning: for the next working day.
#
# The annotations of each alert: summary (what happened), description (what it
# means), data (whether data is at risk), action (what to do, with the commands),
# runbook (the page of pgha's documentation, which "pgha help ALERT" shows on any node).
#
# "pgha_gate_open * pgha_gate_owner == 1" is the node that clients can write on:
# it holds the write lease and is not fenced.

# pgha judges each fact once, as a condition of "pgha status". An alert that selects pgha:conditions:active only adds a delay.
# The others report silence, a trend, or a detail that a condition's labels lack; a threshold that pgha has too is generated.
# "up and ..." gives an alert the labels of its node's scrape target.

groups:
  - name: pgha-verdicts
    rules:
      # Every node exports the conditions of the whole cluster. This has each once, with the affected node in the label node.
      # It omits the view of a node that most others cannot reach, and what is expected of a node in maintenance (a generated list).
      - record: pgha:conditions:active
        expr: |
          label_replace(
            max by (cluster, member, code, severity) (
              pgha_conditions
              unless on (cluster, node) label_replace(avg by (cluster, member) (pgha_member_up) < 0.5, "node", "$1", "member", "(.+)")
              unless (pgha_conditions{code=~"member_unreachable|postgres_stopped|replica_not_streaming|replica_not_in_sync|site_lagging|etcd_link_down|voters_pending|failover_paused|inspection_pending|mixed_versions|restore_running|major_upgrade|replay_behind|server_files_replaced"} and on (cluster, member) pgha_member_maintenance == 1)
            ),
            "node", "$1", "member", "(.*)"
          )

  - name: pgha-cluster
    rules:
      # A failover or switchover takes seconds. After 30 s, automatic recovery is unlikely.
      - alert: PghaNoPrimary
        expr: |
          max by (cluster) (pgha_cluster_health{state=~"healthy|degraded"}) == 0
          unless on (cluster) (pgha_gate_open * pgha_gate_owner == 1)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: no primary accepts writes"
          description: >-
            No reachable node knows of a primary that accepts writes, and no replica was promoted within the normal failover time.
          data: "Only if a replica that lacks commits is promoted. pgha refuses that without --allow-data-loss."
          action: >-
            `pgha doctor` on any node shows the cause and the remedy. First start any hosts that are down. If the last primary is
            permanently lost: `pgha failover`. A restore or a major upgrade of PostgreSQL blocks clients on purpose: see `pgha status`.
          runbook: docs/incidents/no-primary.md

      # Two nodes are scraped up to one interval apart, so that a failover can look
      # like this for one sample.
      - alert: PghaTwoPrimaries
        expr: count by (cluster) (pgha_gate_open * pgha_gate_owner == 1) > 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: split-brain: {{ $value }} nodes accept writes at once"
          description: >-
            Each of these nodes reports that it holds the write lease and is not fenced. This must never happen: their data may be
            diverging.
          data: "Yes: the writes on all but one of these nodes will be lost."
          action: >-
            Run `pgha status` on each node, and keep the primary with the highest timeline (TL). Power off every other primary immediately,
            and keep its disk: its writes must be merged manually.
          runbook: docs/incidents/two-primaries.md

      - alert: PghaGateShut
        expr: up{job="pgha"} and on (cluster, node) pgha:conditions:active{code="gate_shut"}
        for: 30s
        labels: {severity: critical, role: primary}
        annotations:
          summary: "{{ $labels.cluster }}: the primary {{ $labels.node }} is fenced"
          description: >-
            PostgreSQL on {{ $labels.node }} runs as the primary, but is fenced, and no replica was promoted: clients cannot write. A
            primary is fenced when it cannot renew its write lease with a quorum.
          data: "No. A fenced primary acknowledges no commits."
          action: "`pgha status` shows the reason for the fencing. If quorum is lost, start the nodes that it lists."
          runbook: docs/incidents/no-primary.md#when-the-primary-stays-fenced

      # The write lease is renewed every 0.5 s, so 80% of it remains on average. Below 50%, some
      # renewals are late.
      - alert: PghaGateNearlyExpires
        expr: |
          avg_over_time(pgha_gate_remaining_seconds[5m]) < 0.5 * avg_over_time(pgha_gate_promise_seconds[5m])
          and on (cluster, node) pgha_gate_owner == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.node }} renews its write lease late"
          description: >-
            On average, {{ $value | humanizeDuration }} of the write lease remain. If the lease expires, the primary is fenced and the
            cluster fails over although PostgreSQL is healthy. etcd's disks or the network between the nodes are too slow.
          data: "No."
          action: >-
            Check `pgha logs etcd` for slow disks and lost peers. If the hosts cannot be made faster, use longer timeouts:
            `pgha doctor` names the next timing profile.
          runbook: docs/reference/requirements.md#the-write-lease-is-renewed-late

      # A reboot, or cloning a small database, takes under ten minutes. Suppressed while all
      # replicas are in maintenance, but not by maintenance of another node.
      - alert: PghaNoReplica
        expr: |
          up{job="pgha"}
          and on (cluster, node) label_replace(max by (cluster, member) (pgha_cluster_leader) == 1, "node", "$1", "member", "(.+)")
          and on (cluster) pgha:conditions:active{code=~"commits_at_risk|single_data_node"}
          unless on (cluster) pgha:conditions:active{code="replica_not_in_sync"}
          unless on (cluster) (
            (pgha_cluster_leader == 0 and on (cluster, member) pgha_member_maintenance == 1)
            unless on (cluster) (pgha_cluster_leader == 0 unless on (cluster, member) (pgha_member_maintenance == 1 or pgha_site_lag_seconds))
          )
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: no replica can take over from the primary {{ $labels.node }}"
          description: "Clients are served, but failover is impossible if {{ $labels.node }} is lost."
          data: "Yes: all commits since the replica disconnected are on {{ $labels.node }} alone."
          action: >-
            `pgha status` shows the replica's state. If its host is down, start it. If PostgreSQL is down: `pgha logs postgres` there. If
            the replica cannot catch up: `pgha reinit NODE`. If the host is permanently lost: `pgha member replace NODE`.
          runbook: docs/incidents/degraded.md#no-replica-is-in-sync

      # A returning replica needs time to catch up.
      - alert: PghaPromiseBroken
        expr: max by (cluster) (pgha:conditions:active{code="replica_not_in_sync"})
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: commits do not wait for a replica"
          description: >-
            Synchronous replication is configured, but the streaming replica is not in sync: commits are acknowledged when they are on the
            primary alone, and the replica would not be promoted automatically.
          data: "Yes: if the primary is lost, so are the commits that the replica has not received."
          action: >-
            `pgha status` shows the replica's lag. If it shrinks, wait. If not: `pgha logs postgres` on the replica, then `pgha reinit NODE`.
          runbook: docs/incidents/degraded.md#no-replica-is-in-sync

      # Set manually, bypassing pgha config, which rejects it.
      - alert: PghaSettingLosesCommits
        expr: max by (cluster) (pgha_cluster_promise_weakened{commits="all"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: a PostgreSQL setting allows acknowledged commits to be lost"
          description: >-
            A setting such as synchronous_commit or fsync was changed directly in PostgreSQL. Replication works, but does not prevent the
            loss.
          data: "Yes: a node failure or a power cut loses acknowledged commits."
          action: "`pgha status` shows the setting and the command that reverts it."
          runbook: docs/incidents/degraded.md#a-setting-allows-commits-to-be-lost

      # May be intentional: a repeatable bulk load need not wait for the standby.
      - alert: PghaRoleLosesCommits
        expr: max by (cluster) (pgha_cluster_promise_weakened{commits="some"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a failover can lose the latest commits of some roles or databases"
          description: "A role or database overrides synchronous_commit, so its commits do not wait for a second node."
          data: "Only the commits of those roles and databases."
          action: "`pgha status` lists them, with the command that reverts the setting. If the setting is intended, silence this alert."
          runbook: docs/incidents/degraded.md#a-setting-allows-commits-to-be-lost

      # Covers causes without their own alert, such as a missing witness. Other alerts take
      # precedence.
      - alert: PghaNodeLossNotCovered
        expr: |
          max by (cluster) (pgha:conditions:active{code=~"node_loss_uncovered|no_witness|voters_pending"})
          unless on (cluster) pgha_member_maintenance == 1
          unless on (cluster) pgha_cluster_paused == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the loss of one node could stop writes"
          description: "At least one node is a single point of failure."
          data: "Only if that node is permanently lost."
          action: "`pgha status` shows the node, the cause and the remedy. If the cluster has no witness: `pgha token create --witness`."
          runbook: docs/incidents/degraded.md

      - alert: PghaFailover
        expr: max by (cluster) (increase(pgha_failovers_total{kind="failover"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the cluster has failed over"
          description: >-
            The primary failed, and a replica was promoted. Clients could not write for a few seconds and had to reconnect. Investigate the
            cause.
          data: "No, with synchronous replication. With --async, commits that had not reached the replica are lost."
          action: "`pgha events --since 1h` shows what happened, and `pgha status` shows whether the old primary has rejoined as a replica."
          runbook: docs/incidents/after-failover.md

      # Long enough for planned work, short enough not to be forgotten over night.
      - alert: PghaPausedForLong
        expr: max by (cluster) (pgha:conditions:active{code="failover_paused"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: automatic failover has been off for more than an hour"
          description: "An operator paused automatic failover. If the primary fails, no replica is promoted."
          data: "No."
          action: "`pgha events --since 1d` shows who paused it and when. When the work is done: `pgha resume`."
          runbook: docs/incidents/degraded.md#automatic-failover-is-paused

      - alert: PghaMaintenanceForLong
        expr: max by (cluster, node) (pgha:conditions:active{code="maintenance"})
        for: 12h
        labels: {severity: warning, member: "{{ $labels.node }}"}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.node }} has been in maintenance for more than 12 hours"
          description: >-
            A node in maintenance is not promoted, and commits do not wait for it. Alerts about a missing replica are suppressed meanwhile.
          data: "Yes, with two data nodes: every commit is on the primary alone until the node is back in sync."
          action: "When the work is done: `pgha maintenance leave {{ $labels.node }}`."
          runbook: docs/incidents/degraded.md#a-node-is-in-maintenance

  - name: pgha-nodes
    rules:
      # Uses the majority's view, because a partitioned node sees all others as down. A reboot takes
      # under five minutes.
      - alert: PghaNodeDown
        expr: |
          avg by (cluster, member) (pgha_member_up) < 0.5
          unless on (cluster, member) pgha_member_maintenance == 1
        for: 5m
        labels: {severity: critical, node: "{{ $labels.member }}"}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.member }} does not answer the other nodes"
          description: "The host is down or unreachable, or its pgha daemon is not running. The other nodes continue without it."
          data: "Not yet. If this node is the only replica, PghaNoReplica fires next."
          action: >-
            Start the host if it is down. Otherwise run `pgha status` there, which names the cause and the remedy. If the
            host is permanently lost: `pgha member replace {{ $labels.member }}`.
          runbook: docs/incidents/degraded.md#a-host-does-not-answer

      # All targets are down: either the cluster is, or Prometheus cannot reach it.
      - alert: PghaClusterSilent
        expr: max by (cluster) (up{job="pgha"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: no node answers Prometheus"
          description: >-
            All hosts are down, or Prometheus cannot reach or authenticate to any of them. The cluster's state is unknown, and no other
            alert can fire.
          data: "Unknown."
          action: >-
            Run `pgha status` on any node. If it reports HEALTHY, check the targets' errors in Prometheus (Status, Targets). Replace a
            rejected credential with `pgha monitoring export DIR`.
          runbook: docs/guides/monitoring.md#missing-metrics

      - alert: PghaNotScraped
        expr: absent(up{job="pgha"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus does not scrape any pgha cluster"
          description: "These rules are loaded, but no target has the label job=pgha: no cluster is monitored."
          data: "Unknown."
          action: "`pgha monitoring export DIR` on a data node writes the scrape configuration; put it into prometheus.yml."
          runbook: docs/guides/monitoring.md#setup

      - alert: PghaNodeNotScraped
        expr: |
          label_replace(avg by (cluster, member) (pgha_member_up) > 0.5, "node", "$1", "member", "(.+)")
          unless on (cluster, node) up{job="pgha"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.node }} is running, but Prometheus cannot scrape it"
          description: >-
            The node joined after the scrape configuration was exported, a firewall blocks Prometheus, or the credential is rejected. Alerts
            about this node cannot fire.
          data: "No."
          action: >-
            Run `pgha monitoring export DIR` and replace the old files. If the node is already a target, check `pgha firewall show` there,
            and the target's error in Prometheus.
          runbook: docs/guides/monitoring.md#missing-metrics

      # Below 5% free, pgha considers a disk nearly full and switches over to a node with more free
      # space.
      - alert: PghaDiskFull
        expr: pgha_disk_free_bytes / pgha_disk_size_bytes < 0.05
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the {{ $labels.disk }} disk of {{ $labels.node }} has {{ $value | humanizePercentage }} left"
          description: >-
            disk=data holds PostgreSQL, which stops when the disk is full; disk=state holds etcd, without which the node cannot vote.
          data: "No, but PostgreSQL can stay down until space is freed."
          action: >-
            {{ if eq $labels.disk "data" }}{{ range query (printf "pgha_old_data{cluster=%q,node=%q} unless pgha_kept_data" $labels.cluster $labels.node) }}An old
            data directory remains. If you no longer need it, delete it on {{ .Labels.node }}: `rm -r {{ .Labels.path }}`.
            {{ end }}{{ end }}`pgha doctor` lists other files that can be deleted. Or enlarge the disk. Never delete files in pg_wal
            manually. For retained WAL, see the alerts PghaSlotRetainsWal and PghaArchivingFails. If this node is the primary and the
            replica has free space: `pgha switchover`.
          runbook: docs/incidents/full-disk.md#free-some-space

      # Ignores mostly empty disks, because a new database grows fast at first.
      - alert: PghaDiskWillFill
        expr: |
          predict_linear(pgha_disk_free_bytes[6h], 24 * 3600) < 0
          and pgha_disk_free_bytes / pgha_disk_size_bytes < 0.4
        for: 3h # the weekly restore check holds a temporary copy
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the {{ $labels.disk }} disk of {{ $labels.node }} will be full within a day"
          description: "The estimate is based on the growth in the last six hours."
          data: "No."
          action: >-
            Check in the dashboard what is growing: WAL (a slot or failing archiving), temporary files or the databases. Enlarge the disk.
          runbook: docs/incidents/full-disk.md#free-some-space

      # A wrong clock is also a critical condition.
      - alert: PghaClockOffset
        expr: max by (cluster, node) (pgha:conditions:active{code=~"clock_drift|clock_wrong|clock_disputed"})
        for: 10m
        labels: {severity: warning, member: "{{ $labels.node }}"}
        annotations:
          summary: "{{ $labels.cluster }}: the clock of {{ $labels.node }} differs from the others"
          description: "Fencing does not depend on the wall clock, but backups, restores, certificates and join tokens do."
          data: "No."
          action: "On {{ $labels.node }}: `timedatectl`. Install chrony if no time service runs."
          runbook: docs/incidents/wrong-clock.md

      # Certificates are valid for 90 days and are renewed with 30 left.
      - alert: PghaCertificateExpires
        expr: (pgha_certificate_expiry_timestamp_seconds{certificate!="ca"} - time()) < 15 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: certificate {{ $labels.certificate }} of {{ $labels.node }} expires in {{ $value | humanizeDuration }}"
          description: "Automatic renewal has not happened. Once the certificate expires, the other nodes and clients reject this node."
          data: "No."
          action: "`pgha cert renew {{ $labels.node }}` shows why the renewal fails. Renew the certificate `server` with `pgha cert install`."
          runbook: docs/guides/rotate.md#certificates

      # Certificates expire with their CA, so no other alert fires early enough.
      - alert: PghaCAExpires
        expr: max by (cluster) (pgha:conditions:active{code="ca_expiring"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the CA certificate expires within a year"
          description: "Once the CA expires, the nodes reject each other, clients reject the nodes, and the CA can no longer be rotated."
          data: "No."
          action: "Run `pgha rotate ca`. Its three steps do not interrupt sessions."
          runbook: docs/guides/rotate.md#rotate-the-certificate-authority

      # pgha restores its table immediately, so drift persists only if that fails.
      - alert: PghaFirewallDrift
        expr: up{job="pgha"} and on (cluster, node) pgha:conditions:active{code=~"firewall|firewall_drift"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the firewall of {{ $labels.node }} differs from the expected rules"
          description: >-
            pgha cannot apply its rules, or another program keeps changing them. The node's ports may be open to all addresses, or closed to
            the other nodes.
          data: "No. Fencing uses a separate nftables table."
          action: >-
            `pgha firewall show --node {{ $labels.node }}` shows the difference and any other firewalls; `pgha logs pgha` shows why the
            rules cannot be applied.
          runbook: docs/guides/firewall.md#firewall-drift

      # A trial lasts 60 s unless it was given longer, an hour at most.
      - alert: PghaFirewallUnconfirmed
        expr: up{job="pgha"} and on (cluster, node) pgha:conditions:active{code="firewall_unconfirmed"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a firewall change on {{ $labels.node }} awaits confirmation"
          description: "The change is rolled back automatically unless it is confirmed in time."
          data: "No."
          action: "From a new connection: `pgha firewall confirm`. To roll the change back now: `pgha firewall cancel`."
          runbook: docs/guides/firewall.md#the-trial

      # A single restart after a crash or an upgrade needs no attention.
      - alert: PghaChildRestarts
        expr: increase(pgha_child_restarts_total[30m]) > 2.5
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.child }} on {{ $labels.node }} keeps restarting"
          description: >-
            pgha has restarted the process {{ $value | humanize }} times in half an hour. Without HAProxy, clients cannot connect through
            this node; without Patroni, the node can neither follow a primary nor be promoted.
          data: "No."
          action: "On {{ $labels.node }}: `pgha logs {{ $labels.child }}` shows the last output of the process."
          runbook: docs/incidents/broken-host.md#a-program-keeps-exiting

      - alert: PghaRestartPending
        expr: up{job="pgha"} and on (cluster, node) pgha:conditions:active{code=~"packages_pending|settings_pending"}
        for: 24h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.node }} still runs old binaries or settings"
          description: >-
            A package upgrade or a changed PostgreSQL setting has needed a restart for more than a day. Security updates may not be in
            effect.
          data: "No."
          action: >-
            `pgha status` shows what is pending. For packages: `pgha upgrade postgres`. For settings: `pgha restart --rolling --pending`.
          runbook: docs/guides/maintenance.md#restart-postgresql

  - name: pgha-etcd
    rules:
      - alert: PghaEtcdNoLeader
        expr: max by (cluster) (pgha_etcd_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: etcd has no quorum"
          description: >-
            Too few nodes that vote are up. Writes continue only while every node still answers the primary; otherwise clients cannot write.
          data: "No."
          action: >-
            `pgha status` lists the nodes that are down: start them. If they are permanently lost: `pgha recover quorum` on the surviving
            data node.
          runbook: docs/incidents/recover.md

      # A cluster of one voter has no margin by design: pgha status says so.
      - alert: PghaEtcdQuorumMargin
        expr: |
          max by (cluster) (pgha_etcd_quorum_margin) == 0
          and on (cluster) max by (cluster) (pgha_etcd_voters) > 1
          and on (cluster) max by (cluster) (pgha_etcd_has_leader) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: etcd loses quorum if another node fails"
          description: "One of the nodes that vote is down. The loss of another one stops writes."
          data: "No."
          action: "`pgha status` shows which node is down. Start its host, or replace it: `pgha member replace NODE`."
          runbook: docs/incidents/degraded.md#a-host-does-not-answer

      # The leader sends a heartbeat every 0.1 s. Writes that slow cause elections and missed write
      # lease renewals.
      - alert: PghaEtcdSlowDisk
        expr: |
          histogram_quantile(0.99, sum by (cluster, node, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: etcd's disk write latency on {{ $labels.node }} is {{ $value | humanizeDuration }}"
          description: >-
            This is the 99th percentile. Write lease renewals depend on these writes: if they take seconds, the primary is fenced.
          data: "No."
          action: "Check for other load on the disk of /var/lib/pgha, or use a faster disk. Until then, follow `pgha doctor`."
          runbook: docs/reference/requirements.md#etcds-disk-is-slow

      - alert: PghaEtcdNearQuota
        expr: etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: etcd's database on {{ $labels.node }} is {{ $value | humanizePercentage }} full"
          description: >-
            pgha stores little in etcd and defragments it hourly, so another client is writing to it. At its quota, etcd refuses writes, and
            the primary is fenced.
          data: "No."
          action: "Run `pgha snapshot save` first; then check `pgha logs etcd` and `pgha events` for the source of the writes."
          runbook: docs/incidents/degraded.md#etcd-is-nearly-full-or-has-raised-an-alarm

  - name: pgha-postgres
    rules:
      # The initial clone of a large database can legitimately take longer.
      - alert: PghaPostgresDown
        expr: up{job="pgha"} and on (cluster, node) pgha:conditions:active{code="postgres_stopped"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: PostgreSQL is not running on {{ $labels.node }}"
          description: >-
            The pgha daemon is running, but PostgreSQL does not answer. If this node was the primary, the cluster has failed over.
          data: "If this was the only replica: commits are on the primary alone."
          action: >-
            If `pgha status` shows "creating replica" or "starting", wait. Otherwise check `pgha logs postgres` and `pgha logs patroni` on
            {{ $labels.node }}.
          runbook: docs/incidents/broken-host.md#postgresql-does-not-start

      # Clients connect through HAProxy, so PostgreSQL sees a data node's address.
      - alert: PghaClientsRefused
        expr: max by (cluster, rule) (pgha_postgres_clients_refused) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: PostgreSQL refuses all clients"
          description: >-
            A custom pg_hba.conf rule refuses all clients: `{{ $labels.rule }}`. PostgreSQL is healthy, and open sessions continue.
          data: "No."
          action: "Remove the rule, on any data node: `pgha config set 'hba-={{ $labels.rule }}'`."
          runbook: docs/incidents/cannot-connect.md#postgresql-refuses-all-clients

      - alert: PghaWritesBlocked
        expr: pgha_postgres_writes_blocked == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: clients cannot commit on {{ $labels.node }}"
          description: "The primary is read-only, waits for a replica, or has run out of transaction IDs, connection slots or inodes."
          data: "No."
          action: "`pgha status` names the cause and the remedy."
          runbook: docs/incidents/writes-fail.md

      - alert: PghaWraparound
        expr: up{job="pgha"} and on (cluster, node) pgha:conditions:active{code="wraparound",severity="warning"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: vacuum on {{ $labels.node }} is far behind"
          description: >-
            Vacuum is unable to freeze old rows. At 2.1 billion (2.1G), PostgreSQL refuses all writes to prevent transaction ID wraparound.
          data: "No."
          action: >-
            Find what blocks vacuum:
            `pgha psql -c "SELECT pid, age(backend_xmin), query FROM pg_stat_activity ORDER BY 2 DESC NULLS LAST LIMIT 5"`; also check
            pg_prepared_xacts and pg_replication_slots. Remove the blocker, then run `pgha psql -d DATABASE -c "VACUUM (FREEZE)"` in the
            oldest database.
          runbook: docs/incidents/wraparound.md
      - alert: PghaWraparoundNear
        expr: up{job="pgha"} and on (cluster, node) pgha:conditions:active{code="wraparound",severity="critical"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: PostgreSQL on {{ $labels.node }} is about to refuse writes"
          description: "At a transaction ID age of 2.1 billion, PostgreSQL refuses all writes until it has been vacuumed."
          data: "No, but writes stop until all databases are vacuumed."
          action: >-
            Find what blocks vacuum:
            `pgha psql -c "SELECT pid, age(backend_xmin), query FROM pg_stat_activity ORDER BY 2 DESC NULLS LAST LIMIT 5"`; also check
            pg_prepared_xacts and pg_replication_slots. Remove the blocker, then run `pgha psql -d DATABASE -c "VACUUM (FREEZE)"` in the
            oldest database.
          runbook: docs/incidents/wraparound.md

      # PostgreSQL drops a slot's WAL at a third of the disk (max_slot_wal_keep_size),
      # and its replica must then be copied again.
      - alert: PghaSlotRetainsWal
        expr: |
          pgha_postgres_slot_retained_bytes
          > on (cluster, node) group_left () 0.15 * sum by (cluster, node) (pgha_disk_size_bytes{disk="data"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: slot {{ $labels.slot }} on {{ $labels.node }} retains {{ $value | humanize1024 }}B of WAL"
          description: >-
            The slot's consumer is disconnected or too slow. At a third of the disk, PostgreSQL invalidates the slot and deletes its WAL; a
            replica must then be reinitialized.
          data: "No."
          action: >-
            Reconnect the consumer. If it no longer exists:
            `pgha psql --node {{ $labels.node }} -c "SELECT pg_drop_replication_slot('{{ $labels.slot }}')"`. For slots of former members,
            see `pgha member list`.
          runbook: docs/incidents/full-disk.md#a-slot-keeps-too-much-wal

      - alert: PghaReplicaLags
        expr: up{job="pgha"} and on (cluster, node) pgha:conditions:active{code=~"replay_stalled|replay_behind|replica_lagging"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.node }} lags behind the primary"
          description: >-
            Clients on port 5433 read stale data, and a failover takes longer, because the replica must first replay the remaining WAL.
          data: "No, with synchronous replication. With --async, a failover loses the commits that the replica lacks."
          action: >-
            Long queries on the replica delay replay:
            `pgha psql --node {{ $labels.node }} -c "SELECT pid, now() - xact_start, query FROM pg_stat_activity ORDER BY 2 DESC NULLS LAST LIMIT 5"`.
            Otherwise its disk or the network is too slow.
          runbook: docs/incidents/reinit.md

      - alert: PghaSiteLags
        expr: max by (cluster, member) (pgha:conditions:active{code="site_lagging"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the remote replica {{ $labels.member }} lags behind"
          description: "The replica is down, or the link between the sites is cut or too slow."
          data: "Yes, if the active site is lost: the commits that the replica lacks."
          action: "Check the link, and run `pgha doctor` on {{ $labels.member }}."
          runbook: docs/incidents/degraded.md#the-remote-replica-lags

      - alert: PghaReplicaNotStreaming
        expr: up{job="pgha"} and on (cluster, node) pgha:conditions:active{code=~"replica_not_streaming|replica_diverged"}
        for: 5m
        labels: {severity: warning, role: replica}
        annotations:
          summary: "{{ $labels.cluster }}: the replica {{ $labels.node }} is not streaming from the primary"
          description: "The replica is running but not connected to the primary, so it serves increasingly stale data."
          data: "If this is the only replica: yes, commits are on the primary alone."
          action: >-
            Check `pgha logs postgres` on {{ $labels.node }}. If it shows "requested WAL segment has already been removed" or a diverged
            timeline: `pgha reinit {{ $labels.node }}`.
          runbook: docs/incidents/reinit.md#the-replica-receives-no-wal

      # An acknowledged finding is a note.
      - alert: PghaConnectionsNearLimit
        expr: max by (cluster, node) (pgha:conditions:active{code="connections_high",severity!="note"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the connections on {{ $labels.node }} are near their limit"
          description: "At the limit, new clients are refused."
          data: "No."
          action: >-
            `pgha psql -c "SELECT usename, state, count(*) FROM pg_stat_activity GROUP BY 1, 2 ORDER BY 3 DESC"` shows the connections by
            user. Use a connection pool, or `pgha config set postgresql.max_connections=N`, which needs a restart.
          runbook: docs/incidents/slow-application.md#too-many-connections

      - alert: PghaLongTransaction
        expr: up{job="pgha"} and on (cluster, node) pgha:conditions:active{code="vacuum_held_back",severity!="note"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a long transaction, a slot or a temporary table on {{ $labels.node }} holds back vacuum"
          description: >-
            Tables bloat, because vacuum cannot remove rows that the transaction can still see. The transaction may also hold locks.
          data: "No."
          action: "`pgha status` names the holder and the remedy. Check with its owner first, because a session may be a dump."
          runbook: docs/incidents/slow-application.md#vacuum-is-held-back

      # A single failure is retried immediately. A replica retains its last failure as primary.
      # PghaArchiveBehind covers pgha's own backups.
      - alert: PghaArchivingFails
        expr: |
          pgha_postgres_wal_archive_failing == 1
          and on (cluster, node) pgha_postgres_role{role="primary"} == 1
          unless on (cluster, node) pgha_backup_wal_waiting_seconds
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.node }} cannot archive its WAL"
          description: >-
            Each WAL file is kept until it is archived, so the disk fills. Point-in-time recovery is possible only up to the last archived
            file.
          data: "Backups are at risk: commits in unarchived WAL cannot be restored."
          action: "`pgha logs postgres` on {{ $labels.node }} has the output of archive_command."
          runbook: docs/incidents/backups-fail.md#wal-is-not-archived

      - alert: PghaArchiveBehind
        expr: max by (cluster) (pgha:conditions:active{code="archiving_late"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: WAL does not reach the backup repository"
          description: "Unarchived WAL accumulates on the primary's disk. At 85 % disk usage, pgha deletes it to keep the database running."
          data: "Backups are at risk: if both data nodes are lost now, so are all unarchived commits."
          action: "`pgha backup` shows whether the repository is reachable; `pgha logs postgres` on the primary shows pgBackRest's errors."
          runbook: docs/incidents/backups-fail.md#wal-is-not-archived

      # The repository is checked hourly, and every 2 minutes while unreachable.
      - alert: PghaBackupStoreDown
        expr: max by (cluster) (pgha_backup_store_up) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the backup repository cannot be read"
          description: "Backups and restores are impossible until the repository is readable again."
          data: "Backups are at risk. The database is not."
          action: "`pgha backup` shows the cause, and `pgha doctor` the affected nodes."
          runbook: docs/incidents/backups-fail.md#the-repository-cannot-be-read-or-written

      # A token cannot be extended; create a new token with Azure's tools.
      - alert: PghaBackupKeyEnds
        expr: min by (cluster) (pgha_backup_key_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the backup repository's access key expires in {{ $value | humanizeDuration }}"
          description: "Once the key expires, WAL archiving and backups fail, and the primary's disk fills."
          data: "Not yet."
          action: "Create a new token, then run `pgha backup on STORE --key-file FILE` with the same repository."
          runbook: docs/incidents/backups-fail.md#the-access-key-expires-or-is-refused

      - alert: PghaBackupOld
        expr: max by (cluster) (pgha:conditions:active{code="backup_overdue"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the next backup is overdue"
          description: "The older the last backup, the longer a restore takes, because it must replay all later WAL."
          data: "No, as long as WAL archiving works."
          action: "`pgha backup` shows why the last backup failed; `pgha backup now` starts a new one."
          runbook: docs/incidents/backups-fail.md#a-backup-is-overdue

      - alert: PghaBackupDiskFills
        expr: max by (cluster) (pgha:conditions:active{code="archiving_fills_disk"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: unarchived WAL is filling the disk, and will be deleted"
          description: >-
            The backup repository is unreachable, and the disk is more than 70 % full. At 85 %, pgha deletes unarchived WAL to keep the
            database running.
          data: >-
            Backups are at risk: you cannot restore to any time between the deleted WAL and the next full backup. The database is not at
            risk.
          action: "`pgha backup` shows the repository's error. Fix it, or enlarge the disk."
          runbook: docs/incidents/backups-fail.md#unarchived-wal-is-filling-the-disk

      # A gap is reported only after two checks.
      - alert: PghaBackupGap
        expr: max by (cluster) (pgha:conditions:active{code="wal_gap"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: WAL is missing from the backup repository"
          description: "Commits after the gap cannot be restored until the next full backup, which pgha starts automatically."
          data: "Backups are at risk. The database is not."
          action: "`pgha backup` lists the missing files and shows why no full backup has run; `pgha backup now --full` starts one."
          runbook: docs/incidents/backups-fail.md#wal-is-missing-in-the-repository

      # The check is retried automatically after a day.
      - alert: PghaRestoreCheckFailed
        expr: max by (cluster) (pgha:conditions:active{code="restore_check_failed"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the last backup could not be restored, or is corrupt"
          description: >-
            Once a week, pgha restores the latest backup and WAL and reads all data. This check failed, so a real restore may fail too.
          data: "Backups are at risk. So is the database, if `pgha backup check` reports damage."
          action: "`pgha backup check` shows the cause and the remedy; `pgha backup check --now` repeats the check."
          runbook: docs/incidents/backups-fail.md#the-restore-check-has-failed

      # The check runs weekly, or daily after a failure.
      - alert: PghaRestoreCheckOld
        expr: abs(time() - max by (cluster) (pgha_backup_check_last_success_timestamp_seconds)) > 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: no restore check has passed for {{ $value | humanizeDuration }}"
          description: "The weekly restore check could not run. It needs a data node with enough free space for a temporary instance."
          data: "Unknown until a restore check passes."
          action: "`pgha backup check --now` shows what prevents the check."
          runbook: docs/incidents/backups-fail.md#the-restore-check-is-overdue

      - alert: PghaChecksumFailure
        expr: up{job="pgha"} and on (cluster, node) pgha:conditions:active{code="checksum_failures"}
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: PostgreSQL on {{ $labels.node }} has read damaged pages"
          description: "The disk, its controller or memory has corrupted data. Queries that read these pages fail."
          data: "Yes, on this node. The other data node has its own copy, which is probably intact."
          action: >-
            Repair the data from the intact node with `pgha recover data`. Then check the disk of {{ $labels.node }}.
          runbook: docs/incidents/damaged-data.md#repair-the-damage

  - name: pgha-proxy
    rules:
      - alert: PghaProxyNoPrimary
        expr: |
          max by (cluster, node) (pgha_proxy_server_up{proxy="rw"}) == 0
          and on (cluster) (pgha_gate_open * pgha_gate_owner == 1)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: clients that connect through {{ $labels.node }} do not reach the primary"
          description: "There is a primary, but HAProxy on {{ $labels.node }} does not see it. Clients with both addresses use the other node."
          data: "No."
          action: >-
            Check with `pgha status` on {{ $labels.node }} whether the primary's host is reachable. Then read `pgha logs haproxy` there.
          runbook: docs/incidents/cannot-connect.md#one-node-does-not-serve-clients

      - alert: PghaProxyDown
        expr: pgha_proxy_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: HAProxy on {{ $labels.node }} is not running"
          description: "Clients cannot connect through {{ $labels.node }}. Clients with both addresses use the other node."
          data: "No."
          action: "On {{ $labels.node }}: `pgha status`, then `pgha logs haproxy`."
          runbook: docs/incidents/broken-host.md#a-program-keeps-exiting

      - alert: PghaProxySessionsNearLimit
        expr: pgha_proxy_sessions / (pgha_proxy_sessions_max > 0) > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: HAProxy on {{ $labels.node }} uses {{ $value | humanizePercentage }} of its sessions ({{ $labels.proxy }})"
          description: "At the limit, new clients wait until a session closes."
          data: "No."
          action: "Spread clients over both nodes, and use a connection pool."
          runbook: docs/incidents/cannot-connect.md#haproxy-is-near-its-limit-of-sessions

  # The two general alerts report each condition of "pgha status" that no alert above reports.
  - name: pgha-conditions
    rules:
      # Generated: the codes that no alert selects, unless an alert from other metrics is pending or firing for them.
      - record: pgha:conditions:uncovered
        expr: |
          max without (member) (
            pgha:conditions:active{code!~"gate_shut|commits_at_risk|node_loss_uncovered|clock_drift|postgres_stopped|replica_diverged|replica_not_streaming|replica_not_in_sync|replica_lagging|site_lagging|single_data_node|no_witness|voters_pending|failover_paused|maintenance|packages_pending|settings_pending|ca_expiring|archiving_late|archiving_fills_disk|wal_gap|backup_overdue|restore_check_failed|firewall_unconfirmed|replay_stalled|replay_behind|wraparound|checksum_failures|vacuum_held_back|connections_high|firewall|firewall_drift"}
            unless (pgha:conditions:active{code=~"certificate_expiring|certificates"} and on (cluster, node) ALERTS{alertname="PghaCertificateExpires"})
            unless (pgha:conditions:active{code=~"process_failing"} and on (cluster, node) ALERTS{alertname="PghaChildRestarts"})
            unless (pgha:conditions:active{code=~"hba"} and on (cluster) ALERTS{alertname="PghaClientsRefused"})
            unless (pgha:conditions:active{code=~"disk_filling|disk_low|primary_disk|disk_full"} and on (cluster, node) ALERTS{alertname="PghaDiskFull"})
            unless (pgha:conditions:active{code=~"disk_filling"} and on (cluster, node) ALERTS{alertname="PghaDiskWillFill"})
            unless (pgha:conditions:active{code=~"etcd_space"} and on (cluster, node) ALERTS{alertname="PghaEtcdNearQuota"})
            unless (pgha:conditions:active{code=~"state_unknown|etcd_partitioned|etcd_election|quorum_lost|quorum_wait|cluster_state|patroni_held"} and on (cluster) ALERTS{alertname="PghaEtcdNoLeader"})
            unless (pgha:conditions:active{code=~"state_unknown|etcd_partitioned|etcd_election|quorum_lost|no_primary|primary_unreachable|strict_writes_wait|commits_missing|restore_running|major_upgrade"} and on (cluster) ALERTS{alertname="PghaNoPrimary"})
            unless (pgha:conditions:active{code=~"member_unreachable|address_lost"} and on (cluster, node) ALERTS{alertname="PghaNodeDown"})
            unless (pgha:conditions:active{code=~"even_voters"} and on (cluster) ALERTS{alertname="PghaNodeLossNotCovered"})
            unless (pgha:conditions:active{code=~"data_missing|data_broken|disk_unmounted"} and on (cluster, node) ALERTS{alertname="PghaPostgresDown"})
            unless (pgha:conditions:active{code=~"process_failing|process_start"} and on (cluster, node) ALERTS{alertname="PghaProxyDown"})
            unless (pgha:conditions:active{code=~"haproxy_routing"} and on (cluster, node) ALERTS{alertname="PghaProxyNoPrimary"})
            unless (pgha:conditions:active{code=~"unsafe_setting"} and on (cluster) ALERTS{alertname="PghaRoleLosesCommits"})
            unless (pgha:conditions:active{code=~"unsafe_setting"} and on (cluster) ALERTS{alertname="PghaSettingLosesCommits"})
            unless (pgha:conditions:active{code=~"replication_slots"} and on (cluster, node) ALERTS{alertname="PghaSlotRetainsWal"})
            unless (pgha:conditions:active{code=~"strict_writes_wait"} and on (cluster) ALERTS{alertname="PghaWritesBlocked"})
            unless (pgha:conditions:active{code=~"inodes_low|read_only|commit_wait|connections_exhausted"} and on (cluster, node) ALERTS{alertname="PghaWritesBlocked"})
          )

      # A reboot takes under five minutes.
      - alert: PghaCriticalCondition
        expr: pgha:conditions:uncovered{severity="critical"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: critical condition {{ $labels.code }}{{ with .Labels.node }} on {{ . }}{{ end }}"
          description: "pgha reports a fault that needs action now. The runbook explains the code {{ $labels.code }}."
          data: "Possibly. `pgha status` says whether commits are at risk."
          action: "`pgha status` shows the cause and the remedy, and `pgha doctor` the details."
          runbook: docs/reference/conditions.md

      # A failed component retries, and many warnings end with the operation that caused them.
      - alert: PghaWarningCondition
        expr: |
          pgha:conditions:uncovered{severity="warning"}
          unless on (cluster, node, code) pgha:conditions:uncovered{severity="critical"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: condition {{ $labels.code }}{{ with .Labels.node }} on {{ . }}{{ end }}"
          description: "pgha reports a problem that has not ended by itself. The runbook explains the code {{ $labels.code }}."
          data: "Usually not. `pgha status` says whether commits are at risk."
          action: "`pgha status` shows the cause and the remedy, and `pgha doctor` the details."
          runbook: docs/reference/conditions.md
