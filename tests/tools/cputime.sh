#!/bin/sh
# Usage: tests/tools/cputime.sh COMMAND...
# Runs a test binary in its own cgroup and prints the CPU time of all its processes, for tests/tools/runner. The resource usage that wait
# returns would omit the test hosts, whose processes the kernel reaps.
set -u
mount=$(awk '$3 == "cgroup2" { print $2; exit }' /proc/self/mounts)
group=$mount$(sed -n 's/^0:://p' /proc/self/cgroup)/pgha-package-$$
# Without a writable cgroup2 hierarchy the tests still run, and the summary shows no CPU time.
if [ -z "$mount" ] || ! mkdir "$group" 2>/dev/null; then
	exec "$@"
fi
# After an interruption, the hosts take a moment to exit.
remove_group() {
	for _ in 1 2 3 4 5; do
		find "$group" -depth -type d -exec rmdir {} + 2>/dev/null && return
		sleep 1
	done
}
trap remove_group EXIT
trap 'exit 130' INT TERM
sh -c 'echo $$ >"$0/cgroup.procs"; exec "$@"' "$group" "$@"
status=$?
awk '$1 == "usage_usec" { print "CPU time of the package: " $2 "us" }' "$group/cpu.stat"
exit $status
