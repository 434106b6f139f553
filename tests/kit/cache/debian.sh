#!/bin/sh
# debian.sh SUITE PACKAGE WITH_LIBRARIES
# Unpacks a package of another Debian suite into ./root. Needs the functions of mirror.sh.
# apt keeps its state in the working directory, so the host's packages and lists do not change.
set -eu
mirror=$(mirror_of "$1")
keyring=$(keyring_of "$1")
mkdir -p lists/partial cache/archives/partial
: >status
echo "deb [signed-by=$keyring] $mirror $1 main" >sources.list
apt() {
	apt-get -q -o Dir::Etc::sourcelist="$PWD/sources.list" -o Dir::Etc::sourceparts=/dev/null -o Dir::State::lists="$PWD/lists" \
		-o Dir::State::status="$PWD/status" -o Dir::State::extended_states="$PWD/extended_states" -o Dir::Cache="$PWD/cache" \
		-o APT::Sandbox::User=root -o Acquire::Languages=none -o Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false \
		-o Acquire::Retries=5 "$@"
}
apt update
apt download "$2"
if [ "$3" = true ]; then
	libraries=$(dpkg-deb --field "$2"_*.deb Depends | tr , '\n' | awk '$1 ~ /^z?lib/ { print $1 }')
	# shellcheck disable=SC2086 # one argument for each package
	apt install --yes --download-only --no-install-recommends $libraries
	mv cache/archives/*.deb .
fi
for file in *.deb; do
	dpkg-deb --extract "$file" root
done
