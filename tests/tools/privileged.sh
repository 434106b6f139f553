#!/bin/sh
# Usage: tests/tools/privileged.sh GO_BIN COMMAND...
# Runs a test as root with the caller's settings for pgha, Go and proxies. They are listed by name, because sudo-rs ignores -E.
set -eu
go_bin=$1
shift
names=$(awk 'BEGIN { for (name in ENVIRON) if (name ~ /^(PGHA_|C?GO|GIT_|XDG_CACHE_HOME$)|_(proxy|PROXY)$/) print name }' | paste -sd , -)
# sudo resets PATH and HOME, and some tests run go.
exec sudo ${names:+"--preserve-env=$names"} env HOME="$HOME" PATH="$go_bin:/usr/sbin:/usr/bin:/sbin:/bin" "$@"
