#!/bin/sh
# Installs MinIO, an S3 server with versioning, its client and rclone from conda-forge, and prints the directory of these programs.
set -eu
tools=$(cd "$(dirname "$0")/../.." && pwd)/.cache/minio

if [ ! -e "$tools/installed" ]; then
	if ! command -v micromamba >/dev/null; then
		echo "MinIO is missing: put micromamba on PATH, and run tests/tools/minio.sh on the machine itself" >&2
		exit 1
	fi
	rm -rf "$tools"
	micromamba create --yes --quiet --prefix "$tools" --override-channels --channel conda-forge minio-server minio-client rclone >&2
	touch "$tools/installed"
fi
echo "$tools/bin"
