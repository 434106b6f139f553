# Usage: sh -c "$(cat content.sh)" content DIR KEYRING
# Downloads Debian's newest SCAP content (ssg-debian of sid, from the mirror that
# the host's apt uses, its signatures checked by apt) and unpacks it in DIR.
# Nothing of the host's apt is changed. The last line printed is the version.
set -eu
dir=$1 keyring=$2
. /etc/os-release
mirror=$(apt-get indextargets --format '$(REPO_URI) $(RELEASE) $(COMPONENT)' 'Identifier: Packages' |
	awk -v c="$VERSION_CODENAME" '$2 == c && $3 == "main" { print $1; exit }')
if [ -z "$mirror" ]; then
	echo "the apt sources of this host have no Debian main: add it to /etc/apt/sources.list.d" >&2
	exit 1
fi
mkdir -p "$dir/lists/partial" "$dir/archives/partial"
echo "deb [signed-by=$keyring] $mirror sid main" >"$dir/sources.list"
: >"$dir/status"
cat >"$dir/apt.conf" <<EOF
Dir::Etc::SourceList "$dir/sources.list";
Dir::Etc::SourceParts "/dev/null";
Dir::Etc::Preferences "/dev/null";
Dir::Etc::PreferencesParts "/dev/null";
Dir::State "$dir";
Dir::State::Lists "$dir/lists";
Dir::State::status "$dir/status";
Dir::Cache "$dir";
APT::Sandbox::User "root";
Acquire::Languages "none";
EOF
export APT_CONFIG="$dir/apt.conf"
apt-get update --quiet >&2
cd "$dir"
rm -f ./*.deb
apt-get download --quiet ssg-debian >&2
dpkg-deb -x ./ssg-debian_*.deb "$dir/content"
dpkg-deb -f ./ssg-debian_*.deb Version
