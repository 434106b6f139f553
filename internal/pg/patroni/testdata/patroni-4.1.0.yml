# Written by pgha for db-1; changes made here are overwritten.
scope: "main"
namespace: "/service/"
name: "db-1"

log:
  level: "INFO"

restapi:
  listen: "[fd00::1]:8008"
  connect_address: "[fd00::1]:8008"
  certfile: "/var/lib/pgha/pki/patroni.pem"
  keyfile: "/var/lib/pgha/pki/patroni.pem"
  cafile: "/var/lib/pgha/pki/ca.pem"
  # Applies to TLS 1.2, Python's minimum; 1.3 has its own cipher suites.
  ciphers: "ECDHE+AESGCM:ECDHE+CHACHA20"
  # Every request needs a client certificate; changes also need the password.
  verify_client: "required"
  # Since 4.0.8 Patroni defaults to 5 API threads, which checks against a hung PostgreSQL would
  # exhaust.
  thread_pool_size: 32
  authentication:
    username: "pgha"
    password: "s3cret"

# Patroni also uses these to call the other members.
ctl:
  cacert: "/var/lib/pgha/pki/ca.pem"
  certfile: "/var/lib/pgha/pki/patroni.pem"
  keyfile: "/var/lib/pgha/pki/patroni.pem"

# Only the local etcd, and use_proxies so that Patroni does not move to another
# member by itself: a member on a host that died would cost seconds.
etcd3:
  protocol: "https"
  use_proxies: true
  hosts: "127.0.0.1:2379"
  cacert: "/var/lib/pgha/pki/ca.pem"
  cert: "/var/lib/pgha/pki/patroni.pem"
  key: "/var/lib/pgha/pki/patroni.pem"

# What the launcher lets Patroni take from etcd.
pgha:
  apis: {}
  enforced: false
  options: "^(use_pg_rewind|use_slots|remove_data_directory_on_rewind_failure|pg_ctl_timeout|pgha_strict)$"
  parameters: "(?i)^(autovacuum|jit|shared_buffers|(autovacuum|bgwriter|checkpoint|enable|geqo|max|min|tcp|track|vacuum|wal)_\\w+|log_(duration|disconnections|temp_files|min_duration_\\w+|autovacuum_min_duration)|\\w+_(concurrency|cost|limit|mem|size|statistics_target|timeout))$"
  servers: {}
  shared: {}
  values: "^[\\w. +-]*$"

watchdog:
  mode: "off"

bootstrap:
  dcs:
    check_timeline: true
    failsafe_mode: false
    loop_wait: 10
    maximum_lag_on_failover: 1048576
    postgresql:
      parameters:
        hot_standby: "on"
        max_connections: "500"
        max_locks_per_transaction: "256"
        max_replication_slots: "10"
        max_wal_senders: "10"
        max_worker_processes: "8"
        wal_keep_size: "1024MB"
        wal_level: "logical"
        wal_log_hints: "on"
      remove_data_directory_on_rewind_failure: true
      use_pg_rewind: true
      use_slots: true
    primary_start_timeout: 30
    retry_timeout: 40
    slots:
      "db_1":
        type: "physical"
      "db_2":
        type: "physical"
    synchronous_mode: false
    synchronous_mode_strict: false
    ttl: 90
  initdb:
    - data-checksums
    - encoding: "UTF8"
    # The same collation on every host and after every libc upgrade.
    - locale: "C.UTF-8"
    - auth-local: "peer"
    - auth-host: "scram-sha-256"

postgresql:
  listen: "[fd00::1]:5442"
  connect_address: "[fd00::1]:5442"
  data_dir: "/var/lib/pgha/postgres/15/data"
  bin_dir: "/usr/lib/postgresql/17/bin"
  pgpass: "/run/pgha/postgres/.pgpass"
  # Patroni reaches its own PostgreSQL through a private directory, whatever
  # the firewall does with the port.
  use_unix_socket: true
  use_unix_socket_repl: true
  # Redundancy is reduced while a replica is cloned, so do not wait minutes for a checkpoint.
  basebackup:
    - checkpoint: "fast"
  pre_promote: "/usr/bin/pgha hook promote"
  before_stop: "/usr/bin/pgha hook stop"
  authentication:
    superuser:
      username: "postgres"
    replication:
      username: "replicator"
      sslmode: "verify-full"
      sslcert: "/var/lib/pgha/pki/patroni.pem"
      sslkey: "/var/lib/pgha/pki/patroni.pem"
      sslrootcert: "/var/lib/pgha/pki/ca.pem"
    rewind:
      username: "rewinder"
      sslmode: "verify-full"
      sslcert: "/var/lib/pgha/pki/patroni.pem"
      sslkey: "/var/lib/pgha/pki/patroni.pem"
      sslrootcert: "/var/lib/pgha/pki/ca.pem"
  pg_hba:
    - "local all postgres peer map=pgha_local"
    - "local replication replicator peer map=pgha_local"
    - "local postgres pgha_monitor peer map=pgha_local"
    - "hostssl all postgres all cert map=pgha_cert"
    - "hostssl replication replicator fd00::1/128 cert map=pgha_cert"
    - "hostssl postgres rewinder fd00::1/128 cert map=pgha_cert"
    - "hostssl all pgha_probe fd00::1/128 scram-sha-256"
    - "hostssl replication replicator fd00::2/128 cert map=pgha_cert"
    - "hostssl postgres rewinder fd00::2/128 cert map=pgha_cert"
    - "hostssl all pgha_probe fd00::2/128 scram-sha-256"
    - "hostssl all replicator,rewinder,pgha_monitor,pgha_probe all reject"
    - "hostssl all all fd00::1/128 scram-sha-256"
    - "hostssl all all fd00::2/128 scram-sha-256"
    - "hostssl all all fd00::/64 scram-sha-256"
    - "host all all all reject"
  pg_ident:
    - "pgha_local postgres postgres"
    - "pgha_local root postgres"
    - "pgha_local postgres replicator"
    - "pgha_local root pgha_monitor"
    - "pgha_local root replicator"
    - "pgha_cert patroni replicator"
    - "pgha_cert patroni rewinder"
    - "pgha_cert pgha-admin postgres"
  parameters:
    client_connection_check_interval: "10s"
    data_sync_retry: "off"
    effective_cache_size: "11468MB"
    fsync: "on"
    full_page_writes: "on"
    hot_standby_feedback: "on"
    ignore_checksum_failure: "off"
    ignore_invalid_pages: "off"
    log_checkpoints: "on"
    log_destination: "stderr,csvlog"
    log_directory: "/var/log/pgha/postgres"
    log_file_mode: "0600"
    log_filename: "postgresql-%a.log"
    log_line_prefix: "%m [%p] %q%r %u@%d/%a "
    log_lock_waits: "on"
    log_rotation_age: "1d"
    log_rotation_size: "0"
    log_timezone: "UTC"
    log_truncate_on_rotation: "on"
    logging_collector: "on"
    maintenance_work_mem: "1024MB"
    max_parallel_workers: "4"
    max_parallel_workers_per_gather: "2"
    max_slot_wal_keep_size: "34133MB"
    max_wal_size: "5120MB"
    min_wal_size: "1024MB"
    password_encryption: "scram-sha-256"
    random_page_cost: "1.1"
    shared_buffers: "4096MB"
    ssl: "on"
    ssl_ca_file: "/var/lib/pgha/pki/ca.pem"
    ssl_cert_file: "/var/lib/pgha/pki/postgres.pem"
    ssl_ciphers: "ECDHE+AESGCM:ECDHE+CHACHA20"
    ssl_key_file: "/var/lib/pgha/pki/postgres.pem"
    ssl_min_protocol_version: "TLSv1.2"
    superuser_reserved_connections: "5"
    synchronous_commit: "on"
    tcp_keepalives_count: "3"
    tcp_keepalives_idle: "20s"
    tcp_keepalives_interval: "2s"
    tcp_user_timeout: "0"
    temp_file_limit: "10240MB"
    unix_socket_directories: "/run/pgha/postgres"
    unix_socket_permissions: "0700"
    wal_receiver_status_interval: "1s"
    wal_receiver_timeout: "20s"
    wal_retrieve_retry_interval: "500ms"
    wal_sender_timeout: "20s"
    work_mem: "8MB"
    zero_damaged_pages: "off"

tags:
  nofailover: true
