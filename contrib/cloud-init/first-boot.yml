#cloud-config
# Terraform template for the first boot of every VM in a cluster. See README.md.
package_update: true
write_files:
%{ if can(package.apt_url) ~}
  - path: /etc/apt/sources.list.d/pgha.sources
    content: |
      Types: deb
      URIs: ${package.apt_url}
      Suites: ./
      Signed-By: /etc/apt/keyrings/pgha.asc
  - {path: /etc/apt/keyrings/pgha.asc, encoding: b64, content: "${base64encode(package.apt_key)}"}
%{ endif ~}
%{ if can(package.url) ~}
  - {path: /etc/pgha/package.url, permissions: "0600", encoding: b64, content: "${base64encode(package.url)}"}
%{ endif ~}
  - {path: /etc/pgha/witness.secret, permissions: "0600", content: "${witness_secret}"}
%{ if role == "data" ~}
  - {path: /etc/pgha/join.secret, permissions: "0600", content: "${join_secret}"}
%{ endif ~}
  - {path: /etc/pgha/cluster.yml, encoding: b64, content: "${base64encode(cluster)}"}
  - path: /usr/local/sbin/pgha-mount-disk
    permissions: "0755"
    content: |
      #!/bin/sh
      # Usage: pgha-mount-disk SECONDS [DEVICE...]
      # Waits for one of the devices, formats it if it is blank, and mounts it for PostgreSQL.
      set -eu
      dir=/var/lib/pgha/postgres left=$1
      shift
      fail() { echo "pgha-mount-disk: $*, then run pgha-first-boot" >&2; exit 1; }
      if [ $# = 0 ] || mountpoint -q $dir; then exit 0; fi
      [ -z "$(ls -A $dir 2>/dev/null)" ] || fail "a mount would hide the files in $dir: move them away"
      echo "waiting for the data disk: $*"
      while :; do
        for disk; do [ ! -b "$disk" ] || break 2; done
        [ $((left -= 1)) -ge 0 ] || fail "there is no data disk at $*: attach it"
        sleep 1
      done
      # blkid also finds nothing on a disk that is unreadable or has a damaged superblock.
      if ! blkid -p "$disk" >/dev/null && cmp -s -n 16M "$disk" /dev/zero; then mkfs.ext4 -q "$disk"; fi
      type=$(blkid -p -s TYPE -o value "$disk") || true
      case $type in
        ext4 | xfs) ;;
        *) fail "$disk is neither blank nor an ext4 or XFS file system, and was not changed: attach a blank disk" ;;
      esac
      source=UUID=$(blkid -p -s UUID -o value "$disk")
      listed=$(findmnt --fstab -n -o SOURCE --mountpoint $dir) || true
      [ -z "$listed" ] || [ "$listed" = "$source" ] || fail "/etc/fstab lists another disk for $dir: remove that line"
      mkdir -p $dir
      [ -n "$listed" ] || printf '\n%s\n' "$source $dir $type defaults,nofail 0 2" >>/etc/fstab
      sync /etc/fstab
      systemctl daemon-reload
      mount "$disk" $dir || mountpoint -q $dir
  - path: /usr/local/sbin/pgha-first-boot
    permissions: "0755"
    content: |
      #!/bin/sh
      # Makes this VM a node. Run it again after a failure.
      set -eu
      if ! command -v pgha >/dev/null; then
        package=pgha
%{ if can(package.url) ~}
        package=/var/cache/apt/archives/pgha.deb
        # cloud-init needs Python, so every image has it. The URL may contain a token and stays out of the process list.
        download='import sys, urllib.request as r; sys.tracebacklimit = 0; sys.stdout.buffer.write(r.urlopen(input(), timeout=60).read())'
        left=20
        until python3 -c "$download" </etc/pgha/package.url >$package; do
          [ $((left -= 1)) -gt 0 ] || { echo "pgha-first-boot: cannot download the package: check /etc/pgha/package.url" >&2; exit 1; }
          sleep 10
        done
        echo "${package.sha256}  $package" | sha256sum --check --status ||
          { echo "pgha-first-boot: the package has another SHA-256 checksum: check /etc/pgha/package.url" >&2; exit 1; }
%{ endif ~}
        DEBIAN_FRONTEND=noninteractive apt-get install --yes -o DPkg::Lock::Timeout=600 $package
      fi
%{ if role == "data" ~}
      pgha-mount-disk 1200 ${join(" ", disks)}
%{ endif ~}
      exec pgha up -f /etc/pgha/cluster.yml --yes --wait 30m
runcmd:
  - [/usr/local/sbin/pgha-first-boot]
