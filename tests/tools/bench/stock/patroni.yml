# /usr/share/doc/patroni/examples/postgres0.yml with this cluster's addresses and timers, with
# synchronous replication and TLS for clients, which pgha has too.
scope: stock
name: {{.Name}}

restapi:
  listen: {{.Addr}}:8008
  connect_address: {{.Addr}}:8008

etcd3:
  hosts:
{{- range .Etcd}}
  - {{.}}
{{- end}}

bootstrap:
  dcs:
    ttl: {{.Timers.TTL}}
    loop_wait: {{.Timers.LoopWait}}
    retry_timeout: {{.Timers.RetryTimeout}}
    primary_start_timeout: {{.Timers.PrimaryStartTimeout}}
    maximum_lag_on_failover: 1048576
    synchronous_mode: true
    postgresql:
      use_pg_rewind: true
  initdb:
  - encoding: UTF8
  - data-checksums
  pg_hba:
  - local all all trust
  - host replication replicator {{.Subnet}} md5
  - host all all {{.Subnet}} md5

postgresql:
  listen: {{.Addr}}:5442
  connect_address: {{.Addr}}:5442
  data_dir: /var/lib/pgha/postgres
  bin_dir: {{.BinDir}}
  pgpass: /run/postgresql/pgpass
  authentication:
    replication:
      username: replicator
      password: rep-pass
    superuser:
      username: postgres
      password: zalando
    rewind:
      username: rewind_user
      password: rewind_password
  parameters:
    unix_socket_directories: /run/postgresql
    archive_mode: 'on'
    archive_command: /bin/true # until backups are enabled
    ssl: 'on'
    ssl_cert_file: /etc/pgha/server.pem
    ssl_key_file: /etc/pgha/server.pem
