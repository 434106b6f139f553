#!/bin/sh
# Checks contrib/azure with a mocked provider. It needs no Azure account and sends no request to Azure.
set -eu
tools=$PWD/.cache/opentofu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if command -v tofu >/dev/null; then
	set --
elif command -v micromamba >/dev/null; then
	[ -x "$tools/bin/tofu" ] || micromamba create --yes --quiet --prefix "$tools" --override-channels --channel conda-forge \
		opentofu=1.11 terraform-provider-azurerm=4.74 terraform-provider-random=3
	PATH=$tools/bin:$PATH
	# conda-forge installs the providers under the name of Terraform's registry.
	mkdir "$work/plugins"
	cp -Rs "$tools/plugins/registry.terraform.io" "$work/plugins/registry.opentofu.org"
	set -- -plugin-dir="$work/plugins"
else
	echo "make azure needs tofu or micromamba on PATH: see https://opentofu.org/docs/intro/install/" >&2
	exit 1
fi

# A copy keeps the check away from the state and variables of a real deployment.
mkdir "$work/azure"
cp contrib/azure/*.tf contrib/azure/*.tftest.hcl "$work/azure"
cp -R contrib/cloud-init "$work"
cd "$work/azure"
tofu fmt -check -diff
tofu init -backend=false -input=false "$@" >/dev/null
tofu validate
tofu test
