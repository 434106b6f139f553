# Usage: sh -c "$(cat security_updates.sh)" security_updates.sh VERSION POSTINST
# Points apt at two local repositories with the Release fields of this system's security and ordinary updates. They offer this
# version of the packages from-security and from-updates, which run POSTINST when they are installed.
set -eu
version=$1 postinst=$2
. /etc/os-release
rm -rf /opt/window
mkdir -p /opt/window/lists/partial /opt/window/empty
cat >/etc/apt/apt.conf.d/99window <<-END
	Dir::Etc::SourceList "/opt/window/sources.list";
	Dir::Etc::SourceParts "/opt/window/empty";
	Dir::State::Lists "/opt/window/lists";
END

for kind in security updates; do
	mkdir -p "/opt/window/$kind/package/DEBIAN"
	cd "/opt/window/$kind"
	printf 'Package: from-%s\nVersion: %s\nArchitecture: all\nMaintainer: pgha tests\nDescription: empty\n' "$kind" "$version" \
		>package/DEBIAN/control
	printf '#!/bin/sh\n%s\n' "$postinst" >package/DEBIAN/postinst
	chmod 755 package/DEBIAN/postinst
	dpkg-deb --build package
	cat package/DEBIAN/control - >Packages <<-END
		Filename: ./package.deb
		Size: $(stat -c %s package.deb)
		SHA256: $(sha256sum package.deb | cut -d' ' -f1)
	END
	cat >Release <<-END
		Origin: ${NAME%% *}
		Label: Debian-Security
		Suite: $VERSION_CODENAME-$kind
		Codename: $VERSION_CODENAME-$kind
		Date: $(date -Ru)
		SHA256:
		 $(sha256sum Packages | cut -d' ' -f1) $(stat -c %s Packages) Packages
	END
	echo "deb [trusted=yes] copy:$PWD ./" >>/opt/window/sources.list
done
apt-get update
