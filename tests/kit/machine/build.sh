#!/bin/sh
# Usage: build.sh ROOT SUITE BASE DOWNLOAD
# Makes a bootable Debian or Ubuntu root file system in ROOT: the packages BASE (comma
# separated) installed, the packages DOWNLOAD with all they need put into its
# apt cache. Needs the functions of tests/kit/cache/mirror.sh.
set -eu
umask 022
root=$1 suite=$2 base=$3 download=$4
mirror=$(mirror_of "$suite")
keyring=$(keyring_of "$suite")

if [ "$(origin_of "$suite")" = Ubuntu ]; then
	# debootstrap may not know a newer release; all of Ubuntu's use the script gutsy.
	components=main,universe script=gutsy
	sources=$(printf '%s %s main universe\n' "$mirror" "$suite" "$mirror" "$suite-updates" "$mirror" "$suite-security")
else
	components=main script=$suite
	sources=$(printf '%s %s main\n' "$mirror" "$suite" "$mirror" "$suite-updates" "$(security_mirror)" "$suite-security")
fi

eval "$(apt-config shell http_proxy Acquire::http::Proxy https_proxy Acquire::https::Proxy)"
export http_proxy https_proxy

debootstrap --variant=minbase --keyring="$keyring" --components="$components" --include="$base" "$suite" "$root" "$mirror" "$script"

echo "$sources" | sed 's/^/deb /' >"$root/etc/apt/sources.list"
mirror_settings >"$root/apt-host.conf"
export APT_CONFIG=/apt-host.conf DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8
chroot "$root" apt-get update
chroot "$root" apt-get install --yes --no-install-recommends sudo cloud-init # debootstrap cannot order their dependencies
chroot "$root" apt-get install --yes --download-only $(echo "$download" | tr , ' ')
rm "$root/apt-host.conf"

# Each machine gets its own identity, and none of this host's.
: >"$root/etc/machine-id"
rm -f "$root/etc/resolv.conf" "$root/etc/hostname" "$root/etc/hosts"
# Fail fast without a mirror; apt continues with its existing lists.
echo 'Acquire::Retries "0";' >"$root/etc/apt/apt.conf.d/90retries"
# Machines are thrown away; dpkg need not wait for their disks.
echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/90unsafe-io"
# There is no mirror to reach from a machine; its timers would only hold dpkg's lock.
rm -f "$root"/etc/systemd/system/timers.target.wants/apt-daily*.timer
# cloud-init runs only in tests that enable it.
touch "$root/etc/cloud/cloud-init.disabled"

# Package installs reload systemd often, and each reload runs all generators. Mask the unneeded
# generators.
mkdir -p "$root/etc/systemd/system-generators"
for generator in "$root"/usr/lib/systemd/system-generators/*; do
	case ${generator##*/} in
	systemd-fstab-generator | cloud-init-generator) ;;
	*) ln -s /dev/null "$root/etc/systemd/system-generators/${generator##*/}" ;;
	esac
done

# apt parses its lists on every run, so trim them to installed and cached packages.
{
	chroot "$root" dpkg-query --show --showformat '${Package}\n'
	ls "$root/var/cache/apt/archives" | sed -n 's/_.*\.deb$//p'
} >"$root/names"
for list in "$root"/var/lib/apt/lists/*_Packages*; do
	chroot "$root" /usr/lib/apt/apt-helper cat-file "${list#"$root"}" >"$root/list"
	rm "$list"
	awk 'FNR == NR { there[$1]; next } $2 in there' "$root/names" RS= ORS='\n\n' "$root/list" >"${list%_Packages*}_Packages"
done
rm "$root/names" "$root/list"
