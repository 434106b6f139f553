# Points apt at a local security archive that offers the packages in /opt/minor/new.
set -eu
. /etc/os-release
mkdir -p /opt/minor/lists/partial /opt/minor/empty
cat >/etc/apt/apt.conf.d/99minor <<-END
	Dir::Etc::SourceList "/opt/minor/sources.list";
	Dir::Etc::SourceParts "/opt/minor/empty";
	Dir::State::Lists "/opt/minor/lists";
END
cd /opt/minor/new
for file in *.deb; do
	dpkg-deb --field "$file"
	printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$file" "$(stat -c %s "$file")" "$(sha256sum "$file" | cut -d' ' -f1)"
done >Packages
cat >Release <<-END
	Origin: Debian
	Label: Debian-Security
	Suite: $VERSION_CODENAME-security
	Codename: $VERSION_CODENAME-security
	Date: $(date -Ru)
	SHA256:
	 $(sha256sum Packages | cut -d' ' -f1) $(stat -c %s Packages) Packages
END
echo "deb [trusted=yes] copy:$PWD ./" >/opt/minor/sources.list
