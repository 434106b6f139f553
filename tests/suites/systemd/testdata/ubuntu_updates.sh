# Usage: sh -c "$(cat ubuntu_updates.sh)" ubuntu_updates.sh VERSION
# Replaces apt's sources with local repositories that have the Release fields of Ubuntu 24.04. Each offers this version of a
# package named after it; noble-security also offers a newer HAProxy.
set -eu
version=$1
rm -rf /opt/updates /etc/apt/sources.list /etc/apt/sources.list.d/* /var/lib/apt/lists/*

# offer PACKAGE VERSION adds an empty package to the repository in the working directory.
offer() {
	mkdir -p "$1/DEBIAN"
	printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: pgha tests\nDescription: empty\n' "$1" "$2" >"$1/DEBIAN/control"
	dpkg-deb --build "$1"
	cat "$1/DEBIAN/control" - >>Packages <<-END
		Filename: ./$1.deb
		Size: $(stat -c %s "$1.deb")
		SHA256: $(sha256sum "$1.deb" | cut -d' ' -f1)

	END
}

for source in Ubuntu:noble Ubuntu:noble-security Ubuntu:noble-updates UbuntuESM:noble-infra-security UbuntuESMApps:noble-apps-security; do
	origin=${source%:*} suite=${source#*:}
	mkdir -p "/opt/updates/$suite"
	cd "/opt/updates/$suite"
	offer "from-$suite" "$version"
	[ "$suite" != noble-security ] || offer haproxy 99
	printf 'Origin: %s\nLabel: Ubuntu\nSuite: %s\nCodename: noble\nDate: %s\nSHA256:\n %s %s Packages\n' "$origin" "$suite" "$(date -Ru)" \
		"$(sha256sum Packages | cut -d' ' -f1)" "$(stat -c %s Packages)" >Release
	echo "deb [trusted=yes] copy:$PWD ./" >>/etc/apt/sources.list
done
apt-get update
