#!/bin/sh
# Usage: prepare.sh ROOT BASE
# Copies the root file system of the booted hosts, connects the copy to the mirror and updates it.
set -eu
umask 022
root=$1 base=$2
cp --archive --reflink=auto "$base" "$root"
cp --dereference /etc/hosts /etc/resolv.conf "$root/etc"
# Booted hosts create their own ID; systemd-nspawn needs one here.
tr -d - </proc/sys/kernel/random/uuid >"$root/etc/machine-id"
# Booted hosts have no mirror, and lists of only the packages in their cache.
rm -rf "$root/etc/apt/apt.conf.d/90retries" "$root"/var/lib/apt/lists/*
mirror_settings >"$root/etc/apt/apt.conf.d/90mirror"

# The system shares the machine's network, so no package may start a service.
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod 755 "$root/usr/sbin/policy-rc.d"
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8
mount -t proc proc "$root/proc"
chroot "$root" apt-get update
chroot "$root" apt-get dist-upgrade --yes --no-install-recommends
chroot "$root" apt-get install --yes --no-install-recommends git make
