# Usage: sh -c "$(cat enter.sh)" enter ROOT DIR TEST BIN [ARGUMENT...]
# Runs the program TEST, with BIN as the program under test, in ROOT, which it does not change.
# All mounts end with it.
set -eu
root=$1 dir=$2 test=$3 bin=$4
shift 4
mount --make-rprivate /
mkdir -p "$dir/upper" "$dir/work" "$dir/root" "$dir/tmp"
chmod 755 "$dir" "$dir/upper"
chmod 1777 "$dir/tmp"
mount -t overlay -o "lowerdir=$root,upperdir=$dir/upper,workdir=$dir/work" overlay "$dir/root"
for d in proc sys dev; do mount --rbind "/$d" "$dir/root/$d"; done
mount --bind "$dir/tmp" "$dir/root/tmp"
mkdir -p "$dir/root/mnt/original"
mount --bind -o ro "$root" "$dir/root/mnt/original"
install -m 755 "$test" "$dir/root/usr/local/bin/major.test"
install -m 755 "$bin" "$dir/root/usr/local/bin/pgha"
# With chroot alone, a process entering a host's namespace would see the old root.
mkdir -p "$dir/root/mnt/before"
cd "$dir/root"
pivot_root . mnt/before
exec env PGHA_BIN=/usr/local/bin/pgha PGHA_IN_ROOT=1 TMPDIR=/tmp PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
	chroot . /bin/sh -c 'umount -l /mnt/before && exec /usr/local/bin/major.test "$@"' sh "$@"
