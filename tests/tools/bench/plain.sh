#!/bin/sh
# Usage: plain.sh primary|replica|pooler
# Starts one part of the reference in the working directory. plain.go sets the variables.
# TLS, SCRAM, checksums, shared_buffers and synchronous replication are as in pgha. All other settings are the defaults.
set -eu
case $1 in
primary)
	initdb --pgdata=data --data-checksums --encoding=UTF8 --locale=C.UTF-8 --auth=trust
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=plain -keyout data/server.key -out data/server.crt
	cat >>data/postgresql.conf <<-END
		listen_addresses = '*'
		unix_socket_directories = '$PWD'
		ssl = on
		shared_buffers = $SHARED_BUFFERS
		synchronous_standby_names = '*'
	END
	cat >data/pg_hba.conf <<-END
		local all postgres peer
		hostssl all all samenet scram-sha-256
		hostssl replication postgres samenet trust
	END
	pg_ctl --pgdata=data --log=log start
	psql -X --host="$PWD" --set=ON_ERROR_STOP=1 <<-END
		SET synchronous_commit = local;
		CREATE ROLE $APP_USER LOGIN PASSWORD '$APP_PASSWORD';
		CREATE DATABASE $APP_DATABASE OWNER $APP_USER;
	END
	;;
replica)
	pg_basebackup --host="$PRIMARY" --pgdata=data --write-recovery-conf --checkpoint=fast --create-slot --slot=replica
	pg_ctl --pgdata=data --log=log start
	;;
pooler)
	printf '"%s" "%s"\n' "$APP_USER" "$APP_PASSWORD" >users
	cat >pooler.ini <<-END
		[databases]
		* = host=127.0.0.1 port=$PGPORT
		[pgbouncer]
		listen_addr = *
		listen_port = $POOLER_PORT
		unix_socket_dir =
		pool_mode = transaction
		auth_type = scram-sha-256
		auth_file = users
		client_tls_sslmode = require
		client_tls_cert_file = data/server.crt
		client_tls_key_file = data/server.key
		server_tls_sslmode = require
		pidfile = pooler.pid
		logfile = pooler.log
	END
	cat pooler.ini - >resetting.ini <<-END
		listen_port = $RESETTING_PORT
		server_reset_query = $RESET_QUERY
		server_reset_query_always = 1
		pidfile = resetting.pid
		logfile = resetting.log
	END
	pgbouncer --daemon pooler.ini
	pgbouncer --daemon resetting.ini
	;;
esac
