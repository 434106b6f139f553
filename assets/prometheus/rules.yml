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
# its kernel lets them through, and the cluster has admitted it for writing.

groups:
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
          summary: "{{ $labels.cluster }}: nobody can write"
          description: >-
            No node that answers knows of a primary that takes writes, and none was promoted within the seconds that a failover takes.
          data: >-
            Not by itself. It can be, if a replica is promoted that lacks commits: pgha refuses that unless it is told --allow-data-loss.
          action: >-
            `pgha doctor` on any node says what is wrong and which command fixes it. Start the hosts that are down first. If the last primary
            is lost for good: `pgha failover`. A restore or another major version of PostgreSQL keeps clients out on purpose: `pgha status`.
          runbook: docs/runbooks/switchover.md#there-is-no-primary-and-none-comes

      # Two nodes are scraped up to one interval apart, so that a failover can look
      # like this for one sample.
      - alert: PghaTwoPrimaries
        expr: count by (cluster) (pgha_gate_open * pgha_gate_owner == 1) > 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value }} nodes take writes at once"
          description: >-
            Each of them believes that the cluster has admitted it for writing, and its kernel lets clients through. This must never happen:
            clients may be writing two different histories.
          data: "Yes: what clients write on all but one of them is going to be lost."
          action: >-
            `pgha status` on each node: the primary with the highest timeline (TL) is the right one. Power off every other one at once, and keep
            its disk: it holds what has to be merged by hand.
          runbook: docs/status.md#the-gate

      - alert: PghaGateShut
        expr: |
          pgha_postgres_role{role="primary"} == 1
          and on (cluster, node) pgha_gate_open == 0
          unless on (cluster) (pgha_gate_open * pgha_gate_owner == 1)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the kernel of {{ $labels.node }} keeps clients from the primary"
          description: >-
            PostgreSQL on {{ $labels.node }} runs as the primary, but its gate is shut and no other node has taken over: nobody can write.
            The gate stays open only while the node can renew its promise with a majority behind it.
          data: "No. Nothing is acknowledged while the gate is shut."
          action: >-
            `pgha status`: the line "Gate" gives the reason. Without a majority, start the voters that it names.
          runbook: docs/status.md#when-a-gate-stays-shut

      # The write lease is renewed every 0.5 s, so 80% of it remains on average. Below 50%, some
      # renewals are late.
      - alert: PghaGateNearlyExpires
        expr: |
          avg_over_time(pgha_gate_remaining_seconds[5m]) < 0.5 * avg_over_time(pgha_gate_promise_seconds[5m])
          and on (cluster, node) pgha_gate_owner == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the gate of {{ $labels.node }} is renewed late"
          description: >-
            On average {{ $value | humanizeDuration }} are left of the promise that keeps the primary open for clients. If it runs out they
            are shut out, and a replica takes over although PostgreSQL is well. etcd's disks or the network between the nodes are too slow.
          data: "No."
          action: >-
            `pgha logs etcd` for slow disks and lost peers. If the machines cannot do better, use slower timers: `pgha config set profile=steady`.
          runbook: docs/requirements.md#profiles-and-distances

      # A reboot, or cloning a small database, takes under ten minutes. Suppressed while all
      # replicas are in maintenance, but not by maintenance of another node.
      - alert: PghaNoReplica
        expr: |
          pgha_gate_open * pgha_gate_owner == 1
          and on (cluster, node) pgha_postgres_scrape_ok == 1
          unless on (cluster, node) pgha_postgres_standby_lag_bytes
          unless on (cluster) (
            (pgha_cluster_leader == 0 and on (cluster, member) pgha_member_maintenance == 1)
            unless on (cluster) (pgha_cluster_leader == 0 unless on (cluster, member) pgha_member_maintenance == 1)
          )
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: no replica follows the primary {{ $labels.node }}"
          description: "Clients are served, but if {{ $labels.node }} is lost nobody can take over."
          data: "Yes: what was committed since the replica left is on {{ $labels.node }} alone."
          action: >-
            `pgha status` shows the replica's state. Host down: start it. PostgreSQL down: `pgha logs postgres` there. It cannot follow any more:
            `pgha reinit NODE`. Machine lost: `pgha member replace NODE`.
          runbook: docs/runbooks/replace-a-vm.md

      # A returning replica needs time to catch up.
      - alert: PghaPromiseBroken
        expr: |
          max by (cluster) (pgha_cluster_synchronous) == 1
          and on (cluster) max by (cluster) (pgha_cluster_promise_holds) == 0
          and on (cluster) pgha_postgres_standby_lag_bytes
          and on (cluster) (pgha_cluster_leader == 0 unless on (cluster, member) pgha_member_maintenance == 1)
          unless on (cluster) pgha_cluster_promise_weakened > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: commits do not wait for a replica"
          description: >-
            The cluster is synchronous, and a replica streams, but it is not in sync: commits are acknowledged when they are on the primary
            alone, and the replica is not promoted by itself.
          data: "Yes: the loss of the primary would lose what the replica has not received."
          action: >-
            `pgha status` shows the replica's lag. If it shrinks, wait. If not: `pgha logs postgres` on the replica, then `pgha reinit NODE`.
          runbook: docs/runbooks/reinit.md

      # Set manually, bypassing pgha config, which rejects it.
      - alert: PghaSettingLosesCommits
        expr: max by (cluster) (pgha_cluster_promise_weakened{commits="all"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: a setting of PostgreSQL lets acknowledged commits be lost"
          description: "Somebody has set synchronous_commit, fsync or the like in PostgreSQL itself. Replication works, and does not help."
          data: "Yes: the loss of a node, or a power cut, loses commits that clients were told are safe."
          action: "`pgha status` names the setting and the command that takes it back."
          runbook: docs/status.md

      # May be intentional: a repeatable bulk load need not wait for the standby.
      - alert: PghaRoleLosesCommits
        expr: max by (cluster) (pgha_cluster_promise_weakened{commits="some"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the last commits of some roles or databases are lost with the primary"
          description: "A role or a database has a synchronous_commit of its own, and its commits do not wait for a second node."
          data: "Only of those roles and databases."
          action: "`pgha status` names them, and the command that takes the setting back. If it is meant to be so, silence this alert."
          runbook: docs/status.md

      # Covers causes without their own alert, such as a missing witness. Other alerts take
      # precedence.
      - alert: PghaNodeLossNotCovered
        expr: |
          max by (cluster) (pgha_cluster_survives_node_loss) == 0
          unless on (cluster) pgha_member_maintenance == 1
          unless on (cluster) pgha_cluster_paused == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: there is a node whose loss would stop writes"
          description: "One node more than can be spared now is needed to go on."
          data: "Only if that node is lost for good."
          action: "`pgha status` says which node, why, and what to do. Without a witness: `pgha token create --witness`."
          runbook: docs/status.md

      - alert: PghaFailover
        expr: max by (cluster) (increase(pgha_failovers_total{kind="failover"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a replica has taken over"
          description: >-
            The primary was lost, and another node is the primary now. Clients were without writes for some seconds and connect again by
            themselves. Somebody should find out why.
          data: "No, with synchronous replication. With --async, what had not reached the replica is lost."
          action: "`pgha events --since 1h` tells what happened, `pgha status` whether the old primary is back as a replica."
          runbook: docs/failures.md

      # Long enough for planned work, short enough not to be forgotten over night.
      - alert: PghaPausedForLong
        expr: max by (cluster) (pgha_cluster_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: automatic failover has been off for more than an hour"
          description: "Somebody has paused it. If the primary is lost, nobody takes over."
          data: "No."
          action: "`pgha events --since 1d` says who and when. When the work is done: `pgha resume`."
          runbook: docs/runbooks/switchover.md#switching-automatic-failover-off-for-a-while

      - alert: PghaMaintenanceForLong
        expr: max by (cluster, member) (pgha_member_maintenance) == 1
        for: 12h
        labels: {severity: warning, node: "{{ $labels.member }}"}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.member }} has been in maintenance for more than 12 hours"
          description: "It is not promoted, and no commit waits for it. Alerts about a missing replica are silent meanwhile."
          data: "Yes, with two data nodes: every commit is on the primary alone until it is back in sync."
          action: "When the work is done: `pgha maintenance leave {{ $labels.member }}`."
          runbook: docs/runbooks/maintenance.md

  - name: pgha-nodes
    rules:
      # Uses the majority's view, because a partitioned node sees all others as down. A reboot takes
      # under five minutes.
      - alert: PghaNodeDown
        expr: |
          avg by (cluster, member) (pgha_member_up) < 0.5
          unless on (cluster, member) pgha_member_maintenance == 1
        for: 5m
        labels: {severity: warning, node: "{{ $labels.member }}"}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.member }} does not answer the other nodes"
          description: "The host is down or cut off, or pgha on it does not run. The others go on without it."
          data: "Not yet. If it has the only replica, PghaNoReplica follows."
          action: >-
            Start its host if that is down. Then, on it: `systemctl start pgha`; `pgha doctor` says why it does not run. Lost for good: `pgha member replace {{ $labels.member }}`.
          runbook: docs/runbooks/replace-a-vm.md

      # All targets are down: either the cluster is, or Prometheus cannot reach it.
      - alert: PghaClusterSilent
        expr: max by (cluster) (up{job="pgha"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: no node answers Prometheus"
          description: >-
            All hosts are down, or Prometheus cannot reach or authenticate to any of them. Nothing is known of the cluster, and no other alert can fire.
          data: "Unknown."
          action: >-
            Log in to any node: `pgha status`. If that is HEALTHY, look at the error of the targets in Prometheus (Status, Targets): a refused
            credential is replaced by `pgha monitoring export DIR`.
          runbook: docs/monitoring.md#no-numbers

      - alert: PghaNotScraped
        expr: absent(up{job="pgha"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus knows of no pgha cluster"
          description: "These rules are loaded, but no target has the label job=pgha: nothing is watched."
          data: "Unknown."
          action: "`pgha monitoring export DIR` on a data node writes the scrape configuration; put it into prometheus.yml."
          runbook: docs/monitoring.md

      - alert: PghaNodeNotScraped
        expr: |
          label_replace(avg by (cluster, member) (pgha_member_up) > 0.5, "node", "$1", "member", "(.+)")
          unless on (cluster, node) up{job="pgha"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.node }} runs, but Prometheus gets no numbers from it"
          description: >-
            It has joined since the scrape configuration was written, or a firewall or the credential keeps Prometheus out. Alerts about it are silent.
          data: "No."
          action: >-
            `pgha monitoring export DIR` and replace the old files. If it is a target already: `pgha firewall show` there, and the target's error in Prometheus.
          runbook: docs/monitoring.md#no-numbers

      # Below 5% free, pgha considers a disk nearly full and switches over to a node with more free
      # space.
      - alert: PghaDiskFull
        expr: pgha_disk_free_bytes / pgha_disk_size_bytes < 0.05
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the {{ $labels.disk }} disk of {{ $labels.node }} has {{ $value | humanizePercentage }} left"
          description: >-
            disk=data holds PostgreSQL, which stops when it is full; disk=state holds etcd, without which the node is no voter.
          data: "No, but PostgreSQL can stay down until there is room."
          action: >-
            {{ if eq $labels.disk "data" }}{{ range query (printf "pgha_old_data{cluster=%q,node=%q}" $labels.cluster $labels.node) }}Old data is still
            there; when nobody needs it, on {{ .Labels.node }}: `rm -r {{ .Labels.path }}`. {{ end }}{{ end }}`pgha doctor` names what else can go. Or make
            the disk larger. Never delete in pg_wal by hand. What holds WAL back: the alerts PghaSlotRetainsWal and PghaArchivingFails. If it is the
            primary and the replica has room: `pgha switchover`.
          runbook: docs/failures.md

      # Ignores mostly empty disks, because a new database grows fast at first.
      - alert: PghaDiskWillFill
        expr: |
          predict_linear(pgha_disk_free_bytes[6h], 24 * 3600) < 0
          and pgha_disk_free_bytes / pgha_disk_size_bytes < 0.4
        for: 3h # the weekly restore check holds a temporary copy
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the {{ $labels.disk }} disk of {{ $labels.node }} is full within a day"
          description: "If it goes on growing as in the last six hours."
          data: "No."
          action: >-
            See what grows: WAL (a slot or a failing archive), temporary files, or the databases, in the dashboard. Make the disk larger.
          runbook: docs/monitoring.md#the-dashboard

      # Joining requires an offset within 5 s. The median over all nodes singles out the wrong
      # clock.
      - alert: PghaClockOffset
        expr: quantile by (cluster, member) (0.5, abs(pgha_member_clock_offset_seconds)) > 2
        for: 10m
        labels: {severity: warning, node: "{{ $labels.member }}"}
        annotations:
          summary: "{{ $labels.cluster }}: the clock of {{ $labels.member }} is {{ $value | humanizeDuration }} off"
          description: >-
            The gate does not use the wall clock, but certificates and join tokens do, and logs cannot be compared.
          data: "No."
          action: "On {{ $labels.member }}: `timedatectl`. Install chrony if no time service runs."
          runbook: docs/failures.md#clocks

      # Certificates are valid for 90 days and are renewed with 30 left.
      - alert: PghaCertificateExpires
        expr: (pgha_certificate_expiry_timestamp_seconds{certificate!="ca"} - time()) < 15 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: certificate {{ $labels.certificate }} of {{ $labels.node }} ends in {{ $value | humanizeDuration }}"
          description: "It should have renewed itself. When it ends, the node is refused by the others, and clients refuse it."
          data: "No."
          action: "`pgha cert renew {{ $labels.node }}` says what is wrong."
          runbook: docs/runbooks/rotate.md#certificates

      # Certificates expire with their CA, so no other alert fires early enough.
      - alert: PghaCAExpires
        expr: min by (cluster) (pgha_certificate_expiry_timestamp_seconds{certificate="ca"} - time()) < 365 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the certificate authority ends in {{ $value | humanizeDuration }}"
          description: "When it ends, the nodes refuse one another, and clients refuse them. Then it can no longer be replaced."
          data: "No."
          action: "`pgha rotate ca`, in three steps that no session notices."
          runbook: docs/runbooks/rotate.md#replace-the-certificate-authority

      # pgha restores its table immediately, so drift persists only if that fails.
      - alert: PghaFirewallDrift
        expr: pgha_firewall_in_sync == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the firewall of {{ $labels.node }} is not what it should be"
          description: >-
            The kernel does not hold pgha's rules, and pgha cannot put them back. Its ports may be open to everybody, or shut to the other nodes.
          data: "No. The gate is another table."
          action: "`pgha firewall show --node {{ $labels.node }}` names the difference and other firewalls; `pgha logs pgha` why it fails."
          runbook: docs/runbooks/firewall.md

      # A trial lasts 60 s unless it was given longer, an hour at most.
      - alert: PghaFirewallUnconfirmed
        expr: pgha_firewall_pending_confirm == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a change of the firewall of {{ $labels.node }} waits for its confirmation"
          description: "It is on trial, and is taken back by itself when its time is over."
          data: "No."
          action: "From a new connection: `pgha firewall confirm`. To take it back now: `pgha firewall cancel`."
          runbook: docs/runbooks/firewall.md

      # A single restart after a crash or an upgrade needs no attention.
      - alert: PghaChildRestarts
        expr: increase(pgha_child_restarts_total[30m]) > 2.5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.child }} on {{ $labels.node }} does not stay up"
          description: >-
            pgha has started it {{ $value | humanize }} times in half an hour. Without HAProxy nobody connects through this node; without Patroni
            it neither follows nor takes over.
          data: "No."
          action: "On {{ $labels.node }}: `pgha logs {{ $labels.child }}` has its last words."
          runbook: docs/messages.md#the-daemon

      - alert: PghaRestartPending
        expr: pgha_restart_pending > 0 or pgha_postgres_pending_restart == 1
        for: 24h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.node }} still runs old programs or settings"
          description: >-
            A package was upgraded, or a setting of PostgreSQL changed, more than a day ago, and what runs has not been restarted since.
            Security updates may not be in force.
          data: "No."
          action: "`pgha status` says which. New packages: `pgha upgrade postgres`. Settings: `pgha restart --rolling --pending`."
          runbook: docs/runbooks/restart.md

  - name: pgha-etcd
    rules:
      - alert: PghaEtcdNoLeader
        expr: max by (cluster) (pgha_etcd_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: etcd has no majority"
          description: >-
            Less than a majority of the voters is up. Writes go on only while every node still answers the primary; otherwise nobody can write.
          data: "No."
          action: >-
            `pgha status` names the voters that are down: start them. Lost for good: `pgha recover quorum` on the data node that is left.
          runbook: docs/runbooks/recover.md

      # A cluster of one voter has no margin by design: pgha status says so.
      - alert: PghaEtcdQuorumMargin
        expr: |
          max by (cluster) (pgha_etcd_quorum_margin) == 0
          and on (cluster) max by (cluster) (pgha_etcd_voters) > 1
          and on (cluster) max by (cluster) (pgha_etcd_has_leader) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: no further voter may be lost"
          description: "One of etcd's voters is down. The loss of another one stops writes."
          data: "No."
          action: "`pgha status` names it. Start its host, or replace it: `pgha member replace NODE`."
          runbook: docs/runbooks/replace-a-vm.md

      # The leader sends a heartbeat every 0.1 s. Writes that slow cause elections and missed write
      # lease renewals.
      - alert: PghaEtcdSlowDisk
        expr: |
          histogram_quantile(0.99, sum by (cluster, node, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: etcd's disk on {{ $labels.node }} needs {{ $value | humanizeDuration }} for a write"
          description: "One in a hundred takes longer. The gate's promise is renewed by such writes: if they take seconds, clients are shut out."
          data: "No."
          action: >-
            Look for what else writes to the disk of /var/lib/pgha, or give it a faster one. Until then: `pgha config set profile=steady`.
          runbook: docs/requirements.md#disks

      - alert: PghaEtcdNearQuota
        expr: etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: etcd's database on {{ $labels.node }} is {{ $value | humanizePercentage }} full"
          description: >-
            pgha keeps little in it and gives free pages back each hour, so something else writes there. When it is full etcd takes no writes, and
            the gate shuts.
          data: "No."
          action: "`pgha snapshot save` first; then `pgha logs etcd` and `pgha events` for who writes."
          runbook: docs/status.md#what-to-do

  - name: pgha-postgres
    rules:
      # The initial clone of a large database can legitimately take longer.
      - alert: PghaPostgresDown
        expr: |
          pgha_postgres_up == 0
          unless on (cluster, node) label_replace(max by (cluster, member) (pgha_member_maintenance) == 1, "node", "$1", "member", "(.+)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: PostgreSQL does not run on {{ $labels.node }}"
          description: "pgha is there, but PostgreSQL does not answer. If it was the primary, the other node has taken over."
          data: "If this was the only replica: commits are on the primary alone."
          action: >-
            `pgha status`: with "creating replica" or "starting", wait. Otherwise `pgha logs postgres` and `pgha logs patroni` on {{ $labels.node }}.
          runbook: docs/runbooks/reinit.md

      # Clients connect through HAProxy, so PostgreSQL sees a data node's address.
      - alert: PghaClientsRefused
        expr: max by (cluster, rule) (pgha_postgres_clients_refused) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: PostgreSQL refuses all clients"
          description: >-
            A rule that somebody has set for pg_hba.conf refuses all clients: `{{ $labels.rule }}`. PostgreSQL itself is well, and sessions that are
            open go on.
          data: "No."
          action: "Take the rule out, on any data node: `pgha config set 'hba-={{ $labels.rule }}'`."
          runbook: docs/runbooks/settings.md

      - alert: PghaWritesBlocked
        expr: pgha_postgres_writes_blocked == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: clients cannot commit on {{ $labels.node }}"
          description: "The primary is read-only, waits for a replica, or has run out of transaction IDs, connection slots or inodes."
          data: "No."
          action: "`pgha status` names the cause and the remedy."
          runbook: docs/status.md#when-clients-cannot-commit

      # Forced vacuums begin at 200 million. At a billion they have long been failing and half the
      # XID range remains; at 1.6 billion, days or hours remain.
      - alert: PghaWraparound
        expr: pgha_postgres_wraparound_age > 1e9 <= 1.6e9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: vacuum on {{ $labels.node }} is {{ $value | humanize }} transactions behind"
          description: "Something keeps it from freezing old rows. At 2.1 billion (2.1G) PostgreSQL refuses all writes, to protect the data."
          data: "No."
          action: &freeze >-
            Find what holds vacuum back: `pgha psql -c "SELECT pid, age(backend_xmin), query FROM pg_stat_activity ORDER BY 2 DESC NULLS LAST LIMIT 5"`,
            also pg_prepared_xacts and pg_replication_slots. End it, then `pgha psql -d DATABASE -c "VACUUM (FREEZE)"` in the oldest database.
          runbook: docs/monitoring.md#wraparound
      - alert: PghaWraparoundNear
        expr: pgha_postgres_wraparound_age > 1.6e9
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: PostgreSQL on {{ $labels.node }} is about to refuse writes"
          description: "Vacuum is {{ $value | humanize }} transactions behind. At 2.1 billion PostgreSQL refuses all writes until it has been vacuumed."
          data: "No, but writes stop for as long as a vacuum of everything takes."
          action: *freeze
          runbook: docs/monitoring.md#wraparound

      # PostgreSQL drops a slot's WAL at a third of the disk (max_slot_wal_keep_size),
      # and its replica must then be copied again.
      - alert: PghaSlotRetainsWal
        expr: |
          pgha_postgres_slot_retained_bytes
          > on (cluster, node) group_left () 0.15 * sum by (cluster, node) (pgha_disk_size_bytes{disk="data"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: slot {{ $labels.slot }} on {{ $labels.node }} holds back {{ $value | humanize1024 }}B of WAL"
          description: >-
            Whoever reads from it is gone or too slow. At a third of the disk PostgreSQL gives it up; a replica must then be copied again.
          data: "No."
          action: >-
            Bring its reader back. If there is none any more: `pgha psql --node {{ $labels.node }} -c "SELECT pg_drop_replication_slot('{{ $labels.slot }}')"`.
            Slots of former members: `pgha member list`.
          runbook: docs/logical-replication.md#what-survives-what

      # Lag in seconds also grows on an idle primary, so lag in bytes is required too.
      - alert: PghaReplicaLags
        expr: pgha_postgres_lag_seconds > 60 and (pgha_postgres_lag_bytes + pgha_postgres_replay_lag_bytes) > 16e6
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.node }} is {{ $value | humanizeDuration }} behind the primary"
          description: "Who reads on port 5433 sees old data, and a failover takes longer, since it has to replay the rest first."
          data: "With synchronous replication no. With --async, what it lacks is lost with the primary."
          action: >-
            Long queries on the replica hold replay back: `pgha psql --node {{ $labels.node }} -c "SELECT pid, now() - xact_start, query FROM pg_stat_activity ORDER BY 2 DESC NULLS LAST LIMIT 5"`.
            Otherwise its disk or the network is too slow.
          runbook: docs/monitoring.md#the-dashboard

      - alert: PghaReplicaNotStreaming
        expr: |
          pgha_postgres_role{role="replica"} == 1
          unless on (cluster, node) label_replace(pgha_postgres_standby_lag_bytes, "node", "$1", "standby", "(.+)")
          and on (cluster) (pgha_gate_owner == 1 and on (cluster, node) pgha_postgres_scrape_ok == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the replica {{ $labels.node }} receives nothing from the primary"
          description: "PostgreSQL runs there and answers reads with ever older data, but the primary does not know of it."
          data: "If this is the only replica: yes, commits are on the primary alone."
          action: >-
            `pgha logs postgres` on {{ $labels.node }}. "requested WAL segment has already been removed" or a timeline that has diverged:
            `pgha reinit {{ $labels.node }}`.
          runbook: docs/runbooks/reinit.md

      - alert: PghaConnectionsNearLimit
        expr: sum by (cluster, node) (pgha_postgres_connections) > 0.85 * sum by (cluster, node) (pgha_postgres_connections_max)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value }} connections on {{ $labels.node }}, more than 85 % of what it takes"
          description: "At the limit clients are refused."
          data: "No."
          action: >-
            `pgha psql -c "SELECT usename, state, count(*) FROM pg_stat_activity GROUP BY 1, 2 ORDER BY 3 DESC"` shows whose they are. Let the
            application use a pool, or `pgha config set postgresql.max_connections=N`, which waits for a restart.
          runbook: docs/runbooks/settings.md

      # A long transaction holds its locks and blocks vacuum from removing rows in every table.
      - alert: PghaLongTransaction
        expr: |
          pgha_postgres_oldest_transaction_seconds > 3600
          and on (cluster, node) pgha_postgres_role{role="primary"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a transaction on {{ $labels.node }} has been open for {{ $value | humanizeDuration }}"
          description: "Tables grow meanwhile, because vacuum may not remove what it could still see; it may also hold locks."
          data: "No."
          action: >-
            `pgha psql -c "SELECT pid, usename, state, now() - xact_start, query FROM pg_stat_activity ORDER BY xact_start LIMIT 5"`; end it with
            `pgha psql -c "SELECT pg_terminate_backend(PID)"`.
          runbook: docs/monitoring.md#the-dashboard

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
          description: "Each file is kept until it is archived, so the disk fills. Point-in-time recovery ends at the last one that was."
          data: "Backups are: what is not archived cannot be restored from them."
          action: "`pgha logs postgres` on {{ $labels.node }} has the output of archive_command."
          runbook: docs/runbooks/settings.md

      # The primary archives each minute.
      - alert: PghaArchiveBehind
        expr: max by (cluster) (pgha_backup_wal_waiting_seconds) > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: WAL has not reached the store of the backups for {{ $value | humanizeDuration }}"
          description: "It is kept on the primary's disk. When that is 85 % full, it is given up, so that the database goes on."
          data: "Backups are: if both data nodes are lost now, so is what was written since."
          action: "`pgha backup` says whether the store answers; `pgha logs postgres` on the primary has what pgBackRest says."
          runbook: docs/backups.md#are-my-backups-good

      # The repository is checked hourly, and every 2 minutes while unreachable.
      - alert: PghaBackupStoreDown
        expr: max by (cluster) (pgha_backup_store_up) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the store of the backups cannot be read"
          description: "No backup can be made, and none be restored, until it answers again."
          data: "Backups are. The database is not."
          action: "`pgha backup` says why, and `pgha doctor` from which nodes."
          runbook: docs/backups.md#are-my-backups-good

      # A token cannot be extended; create a new token with Azure's tools.
      - alert: PghaBackupKeyEnds
        expr: min by (cluster) (pgha_backup_key_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the key of the backups' store ends in {{ $value | humanizeDuration }}"
          description: "From then on no WAL and no backup gets there, and the primary's disk fills."
          data: "Not yet."
          action: "Make a new token, then `pgha backup on STORE --key-file FILE` with the same store."
          runbook: docs/backups.md#are-my-backups-good

      # Backups run daily and may take two hours.
      - alert: PghaBackupOld
        expr: |
          time() - max by (cluster) (pgha_backup_last_success_timestamp_seconds) > 26 * 3600
          unless max by (cluster) (pgha_backup_overdue) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: no backup was made for {{ $value | humanizeDuration }}"
          description: "A restore takes longer the older the last backup is, as it has to go through all WAL since."
          data: "No, as long as WAL reaches the store."
          action: "`pgha backup` says why the last one has failed; `pgha backup now` makes one."
          runbook: docs/backups.md#are-my-backups-good

      - alert: PghaBackupDiskFills
        expr: min by (cluster) (pgha_backup_disk_lasts_seconds) >= 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: WAL that cannot be stored fills the disk, and is given up in {{ $value | humanizeDuration }}"
          description: "The store of the backups is away, and the disk is more than 70 % full. At 85 % the database goes first: WAL is no longer kept."
          data: "Backups are: from then on nothing can be restored until there is another full backup. The database is not."
          action: "`pgha backup` says what is wrong with the store. Bring it back, or make the disk larger."
          runbook: docs/backups.md#are-my-backups-good

      # A gap is reported only after two checks.
      - alert: PghaBackupGap
        expr: max by (cluster) (pgha_backup_wal_gaps) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: WAL is missing in the store of the backups"
          description: "Nothing that was written after the gap can be restored, until there is another full backup. pgha makes one by itself."
          data: "Backups are. The database is not."
          action: "`pgha backup` names the files, and says why no full backup was made; `pgha backup now --full` makes one."
          runbook: docs/backups.md#are-my-backups-good

      # The check is retried automatically after a day.
      - alert: PghaRestoreCheckFailed
        expr: min by (cluster) (pgha_backup_check_ok) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the last backup could not be restored, or was not whole"
          description: "pgha restores the newest state once a week and reads all of it. Something was wrong with it: after an accident it might not help."
          data: "Backups are, and the database too if `pgha backup check` speaks of damage."
          action: "`pgha backup check` says what was wrong and what to do; `pgha backup check --now` tries again."
          runbook: docs/runbooks/restore.md#the-restore-check

      # The check runs weekly, or daily after a failure.
      - alert: PghaRestoreCheckOld
        expr: time() - max by (cluster) (pgha_backup_check_last_success_timestamp_seconds) > 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: no backup has been proven to restore for {{ $value | humanizeDuration }}"
          description: "pgha tries it once a week by itself, on a data node with room for a copy, and could not."
          data: "Not known: that is what the check is for."
          action: "`pgha backup check --now` says what keeps it."
          runbook: docs/runbooks/restore.md#the-restore-check

      # Fires until the statistics are reset, such as by a new clone: a corrupt page does not repair
      # itself.
      - alert: PghaChecksumFailure
        expr: pgha_postgres_checksum_failures_total > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: PostgreSQL on {{ $labels.node }} has read {{ $value }} damaged pages"
          description: "The disk, its controller or memory has changed data. Queries that need these pages fail."
          data: "Yes, on this node. The other one has its own copy, which is probably good."
          action: >-
            Check the other node first: `pgha status` must show it in sync. If {{ $labels.node }} is the primary: `pgha switchover`. Then copy it
            again, `pgha reinit {{ $labels.node }}`, and suspect its disk.
          runbook: docs/runbooks/reinit.md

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
          action: "`pgha status` on {{ $labels.node }}: can it reach the primary's host? Then `pgha logs haproxy` there."
          runbook: docs/failures.md

      - alert: PghaProxyDown
        expr: pgha_proxy_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: HAProxy on {{ $labels.node }} does not run"
          description: "Nobody connects through {{ $labels.node }}. Clients with both addresses use the other node."
          data: "No."
          action: "On {{ $labels.node }}: `pgha status`, then `pgha logs haproxy`."
          runbook: docs/messages.md#the-daemon

      - alert: PghaProxySessionsNearLimit
        expr: pgha_proxy_sessions / (pgha_proxy_sessions_max > 0) > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: HAProxy on {{ $labels.node }} uses {{ $value | humanizePercentage }} of its sessions ({{ $labels.proxy }})"
          description: "Further clients wait until one leaves."
          data: "No."
          action: "Spread clients over both nodes, and let the application use a pool."
          runbook: docs/requirements.md#memory-and-connections
