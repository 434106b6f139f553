#!/bin/sh
# Usage: enter.sh ROOT SHARED [NAME=VALUE]... COMMAND...
# Makes ROOT the root of this private mount namespace and runs the command. SHARED has one directory on each line.
set -eu
root=$1 shared=$2 workdir=$PWD
shift 2
mount --bind "$root" "$root"
for dir in /proc /sys /dev; do
	mount --rbind "$dir" "$root$dir"
done
# These mounts are not recursive: the cache contains ROOT, and a deletion in the cache must not reach the repository.
printf '%s\n' "$shared" | while IFS= read -r dir; do
	mount --bind --mkdir "$dir" "$root$dir"
done
# The machine's name server may have changed since the system was created.
mount --bind --read-only /etc/resolv.conf "$root/etc/resolv.conf"

# With chroot alone, a process that enters a test host's mount namespace would see the machine's root.
cd "$root"
pivot_root . mnt
/bin/umount --lazy /mnt
cd "$workdir"
exec /usr/bin/env "$@"
