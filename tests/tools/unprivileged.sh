#!/bin/bash
# Usage: tests/tools/unprivileged.sh GO ARGUMENT...
# Runs a go command without root privileges, from the top of the repository. For root it runs as the
# user nobody, on copies of the repository and of Go's caches: that user may be unable to read the
# originals, and must not write to them.
set -eu
[ "$(id -u)" = 0 ] || exec "$@"

go=$1
"$go" mod download
home=$(mktemp -d /var/tmp/pgha-unprivileged.XXXXXX)
trap 'rm -rf "$home"' EXIT
trap 'exit 130' INT TERM
cp -a . "$home/pgha"
cp -a "$("$go" env GOMODCACHE)/." "$home/modules"
cp -a "$("$go" env GOCACHE)/." "$home/cache"
chown -R nobody:nogroup "$home"
cd "$home/pgha"
# The tests of package pace open every pipe of their children, and an unprivileged user may not open one that root has created.
for path in /proc/$$/fd/*; do
	descriptor=${path##*/}
	if [[ -p $path && $descriptor -gt 2 ]]; then
		exec {descriptor}>&-
	fi
done
setpriv --reuid nobody --regid nogroup --clear-groups \
	env -i HOME="$home" PATH=/usr/bin:/bin GOMODCACHE="$home/modules" GOCACHE="$home/cache" \
	GOFLAGS="$("$go" env GOFLAGS)" CGO_ENABLED="$("$go" env CGO_ENABLED)" "$@"
