# Usage: sh -c "$(cat prepare.sh)" prepare ROOT IMAGE AUTHORIZED_KEYS PACKAGES...
# Turns the root file system ROOT, whose apt cache has the packages, into a default
# Debian installation and writes it to IMAGE. Runs in a mount namespace.
set -eu
umask 022
root=$1 image=$2 keys=$3
shift 3

mount --make-rprivate /
mount -t proc proc "$root/proc"
mount -t sysfs -o ro sysfs "$root/sys"
mount -t devtmpfs devtmpfs "$root/dev"
mount -t devpts devpts "$root/dev/pts"
mount -t tmpfs tmpfs "$root/run"

# Remove the speed-ups for disposable machines.
rm -r "$root/etc/dpkg/dpkg.cfg.d/90unsafe-io" "$root/etc/systemd/system-generators"
# The installer adds the security source, which this host may lack.
grep -q security "$root/etc/apt/sources.list" ||
	awk '$3 !~ /-/ { print $1, $2 "-security", $3 "-security", $4; exit }' "$root/etc/apt/sources.list" >>"$root/etc/apt/sources.list"
echo node >"$root/etc/hostname"
printf '127.0.0.1 localhost\n::1 localhost\n10.0.2.15 node\n' >"$root/etc/hosts"
unset TMPDIR
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8
# Install here, because pgha init would be slow on an emulated CPU.
no_cluster="$root/etc/postgresql-common/createcluster.d/none.conf"
mkdir -p "${no_cluster%/*}"
echo 'create_main_cluster = false' >"$no_cluster"
chroot "$root" apt-get install --yes --quiet --no-install-recommends "$@"
chroot "$root" apt-get purge --yes --quiet --auto-remove cloud-init # not part of a default installation
rm "$no_cluster"

cat >"$root/etc/fstab" <<EOF
/dev/vda / ext4 errors=remount-ro 0 1
EOF
cat >"$root/etc/network/interfaces" <<EOF
auto lo
iface lo inet loopback
auto eth0
iface eth0 inet static
	address 10.0.2.15/24
	gateway 10.0.2.2
EOF
# An administrator with a key and, for sudo, a password; root has none.
chroot "$root" useradd --create-home --shell /bin/bash --groups sudo admin
password=$(head -c 12 /dev/urandom | base64)
echo "admin:$password" | chroot "$root" chpasswd
printf '#!/bin/sh\necho "%s"\n' "$password" | chroot "$root" install --owner=admin --mode=0700 /dev/stdin /home/admin/askpass
chroot "$root" install --directory --owner=admin --group=admin --mode=0700 /home/admin/.ssh
chroot "$root" install --owner=admin --group=admin --mode=0600 /dev/stdin /home/admin/.ssh/authorized_keys <"$keys"
: >"$root/etc/machine-id"

umount "$root/run" "$root/dev/pts" "$root/dev" "$root/sys" "$root/proc"
rm -f "$image"
truncate --size=8G "$image"
mke2fs -q -t ext4 -d "$root" "$image"
