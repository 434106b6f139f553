#!/bin/sh
# The guest's first process. It runs the test binary of each directory in /tests, and sends /results to the second serial port as a tar file.
set -eu
export PATH=/usr/bin:/bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
ln -s /proc/self/fd/0 /dev/stdin
# Modules load on demand, as on an installed system.
echo /usr/bin/modprobe >/proc/sys/kernel/modprobe
ip link set lo up

uname -r >/results/release
for directory in /tests/*; do
	cd "$directory"
	result=/results/${directory##*/}
	# The copy on the console shows where a guest has crashed or hung.
	{
		status=0
		./test -test.v -test.timeout 30m 2>&1 || status=$?
		echo "$status" >"$result.status"
	} | tee "$result.log"
done

stty -F /dev/ttyS1 raw 115200
tar -c -C /results . >/dev/ttyS1
poweroff -f
