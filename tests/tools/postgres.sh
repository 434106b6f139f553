#!/bin/sh
# Usage: tests/tools/postgres.sh MAJOR [COMMAND...]
# Installs a version of PostgreSQL from conda-forge. With a command, which needs root, it runs that command in a mount namespace in which
# this version is the only one.
set -eu
major=$1
shift
cache=$(cd "$(dirname "$0")/../.." && pwd)/.cache/postgres-$major
if [ $# -gt 0 ]; then
	# These builds have no ICU, so the tests' collation needs a locale of the C library.
	exec unshare --mount --propagation=private sh -ec '
		mount --bind --read-only "$0" /usr/lib/postgresql
		mount -t tmpfs -o mode=755 locales /usr/lib/locale
		for name in C en_US; do
			(umask 022 && localedef -i $name -f UTF-8 /usr/lib/locale/$name.utf8)
		done
		exec "$@"' "$cache/lib" "$@"
fi
if [ -e "$cache/installed" ]; then
	exit
fi
if ! command -v micromamba >/dev/null; then
	echo "PostgreSQL $major comes from conda-forge: put micromamba on PATH" >&2
	exit 1
fi
umask 022 # the user postgres runs the programs
rm -rf "$cache"
micromamba create --yes --quiet --root-prefix "$cache/download" --prefix "$cache/lib/$major" \
	--relocate-prefix "/usr/lib/postgresql/$major" --override-channels --channel conda-forge "postgresql=$major"
rm -rf "$cache/download"
touch "$cache/installed"
