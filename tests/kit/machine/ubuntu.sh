# Usage: sh -c "$(cat ubuntu.sh)" ubuntu.sh VERSION CODENAME
# Runs inside a booted machine and sets it up like an Ubuntu server.
set -eu
version=$1 codename=$2
export DEBIAN_FRONTEND=noninteractive

apt-get install --yes --quiet ufw
ufw allow 22/tcp
ufw --force enable

systemctl disable --no-reload ssh.service
systemctl stop ssh.service
systemctl enable --now ssh.socket

# Debian 12 has no tzdata-legacy. Move legacy names into a package of that name, in a local repository.
if [ -d /usr/share/zoneinfo/US ]; then
	mkdir -p /opt/zones/package/DEBIAN /opt/zones/package/usr/share/zoneinfo
	cd /usr/share/zoneinfo
	mv US Brazil Canada Chile Mexico /opt/zones/package/usr/share/zoneinfo
	cd /opt/zones
	cat >package/DEBIAN/control <<-END
		Package: tzdata-legacy
		Version: 1
		Architecture: all
		Replaces: tzdata
		Maintainer: pgha tests
		Description: legacy time zone names
	END
	dpkg-deb --build package zones.deb
	cat package/DEBIAN/control - >Packages <<-END
		Filename: ./zones.deb
		Size: $(stat -c %s zones.deb)
		SHA256: $(sha256sum zones.deb | cut -d' ' -f1)
	END
	echo 'deb [trusted=yes] file:/opt/zones ./' >/etc/apt/sources.list.d/zones.list
	apt-get update --no-list-cleanup -o Dir::Etc::SourceList=/dev/null
fi

cat >/usr/lib/os-release <<END
PRETTY_NAME="Ubuntu $version LTS"
NAME="Ubuntu"
VERSION_ID="$version"
VERSION="$version LTS"
VERSION_CODENAME=$codename
ID=ubuntu
ID_LIKE=debian
UBUNTU_CODENAME=$codename
END
