#!/bin/sh
# Usage: root.sh ROOT MAJOR...
# Makes a root file system of Debian 13 in ROOT with these versions of PostgreSQL side by side,
# from the releases of Debian that have them. Needs the functions of tests/kit/cache/mirror.sh.
set -eu
umask 022
root=$1
shift
mirror=$(mirror_of trixie)
keyring=$(keyring_of trixie)
eval "$(apt-config shell http_proxy Acquire::http::Proxy https_proxy Acquire::https::Proxy)"
export http_proxy https_proxy

debootstrap --keyring="$keyring" --variant=minbase --include=systemd,iproute2,ca-certificates,procps,python3,mount,locales,passwd,e2fsprogs trixie "$root" "$mirror"
printf 'deb %s %s main\n' "$mirror" trixie "$mirror" trixie-updates "$mirror" bookworm >"$root/etc/apt/sources.list"
for major; do
	[ "$major" -lt 18 ] || echo "deb $mirror forky main" >"$root/etc/apt/sources.list.d/forky.list"
done
# Install packages newer than Debian 13 only if a PostgreSQL version requires them.
printf 'Package: *\nPin: release n=forky\nPin-Priority: 100\n' >"$root/etc/apt/preferences.d/forky"
mirror_settings >"$root/apt-host.conf"
export APT_CONFIG=/apt-host.conf DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8
echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/90unsafe-io"
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod 755 "$root/usr/sbin/policy-rc.d"
mkdir -p "$root/etc/postgresql-common/createcluster.d"
echo "create_main_cluster = false" >"$root/etc/postgresql-common/createcluster.d/pgha.conf"
chroot "$root" apt-get update
chroot "$root" apt-get install --yes --no-install-recommends patroni python3-etcd python3-idna python3-dnspython haproxy pgbackrest pgbouncer nftables tzdata-legacy
for major; do
	release=trixie
	[ "$major" -lt 18 ] || release=forky
	chroot "$root" apt-get install --yes --no-install-recommends --target-release "$release" "postgresql-$major" "postgresql-$major-cron"
done
rm "$root/apt-host.conf" "$root/usr/sbin/policy-rc.d"
