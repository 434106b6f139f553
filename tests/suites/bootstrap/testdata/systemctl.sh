#!/bin/bash
# Starts and stops the distribution's programs on a host without systemd. Like Patroni's unit, it signals only the main process.
set -eu
unset PGHOST PGPORT PGPASSWORD # a unit does not inherit the operator's variables
verb=$1
shift
for unit in "$@"; do
	case $unit in
	--*) continue ;;
	etcd) program=(etcd) ;;
	haproxy) program=(haproxy -W -db -f "$HOME/haproxy.cfg") ;;
	patroni) program=(setpriv --reuid postgres --regid postgres --init-groups patroni "$CONFIG") ;;
	*) exit 5 ;;
	esac
	if [ "$verb" = start ]; then
		setsid "${program[@]}" >>"/var/log/pgha/old-$unit.log" 2>&1 </dev/null &
		echo $! >"$HOME/$unit.pid"
	else
		pid=$(cat "$HOME/$unit.pid")
		kill "$pid"
		tail --pid "$pid" -s 0.1 -f /dev/null
	fi
done
