//go:build full && extended

package systemd_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/machine"
)

// buildPGDG is a script for preloadPackages. It packs Debian 13's packages into $ARCHIVE, as a signed repository with PGDG's layout.
const buildPGDG = `
apt install --yes --download-only --no-install-recommends postgresql-17 patroni python3-etcd python3-idna pgbackrest
mkdir -p pgdg/pool; mv cache/archives/*.deb pgdg/pool; cd pgdg
index=main/binary-$(dpkg --print-architecture)/Packages
mkdir -p "dists/bookworm-pgdg/${index%/*}"
for deb in pool/*; do
	sum=$(sha256sum <"$deb" | cut -c-64)
	dpkg-deb --field "$deb"
	printf 'Filename: pool/%s.deb\nSize: %s\nSHA256: %s\n\n' "$sum" "$(wc -c <"$deb")" "$sum"
	mv "$deb" "pool/$sum.deb"
done >"dists/bookworm-pgdg/$index"
cd dists/bookworm-pgdg
export GNUPGHOME=$(mktemp -d)
trap 'gpgconf --kill gpg-agent; rm -rf "$GNUPGHOME"' EXIT
gpg --batch --passphrase '' --quick-generate-key stand-in ed25519
gpg --export >../../key
printf 'Codename: bookworm-pgdg\nComponents: main\nDate: %s\nSHA256:\n %s %s %s\n' \
	"$(date -Ru)" "$(sha256sum <"$index" | cut -c-64)" "$(wc -c <"$index")" "$index" | gpg --clearsign >InRelease
cd ../../..; tar --create --mode=a+rX --file="$ARCHIVE" pgdg; rm -r pgdg`

// TestPostgresFromPGDG runs init, join and disaster recovery with PostgreSQL 17 on Debian 12, against a stand-in for PGDG.
func TestPostgresFromPGDG(t *testing.T) {
	n := machine.NewNet(t)
	n1, n2, n3 := n.BootSuite(t, "n1", "bookworm"), n.BootSuite(t, "n2", "bookworm"), n.BootSuite(t, "n3", "bookworm")
	ctx := timeoutContext(t, 30*time.Minute)
	shell := func(t *testing.T, m *machine.Machine, script string) string {
		t.Helper()
		return runLogged(ctx, t, m, 0, "sh", "-ec", script)
	}
	upload := func(m *machine.Machine, from, to string) {
		if err := m.Copy(from, to); err != nil {
			t.Fatal(err)
		}
	}
	archive := filepath.Join(t.TempDir(), "pgdg.tar")
	preloadPackages(ctx, t, n1, "trixie", "ARCHIVE="+archive+buildPGDG)
	for _, m := range []*machine.Machine{n1, n2, n3} {
		upload(m, bin, installPath)
		upload(m, archive, "/pgdg.tar")
		shell(t, m, "tar -C /srv -xf /pgdg.tar; rm -f /pgdg.tar /var/lib/apt/lists/*trixie*; mkdir -m 777 /srv/store\n"+emptyAptLists)
	}
	const mirror, key = " --yes --memory 512MB --pgdg-mirror file:/srv/pgdg", " --pgdg-key /srv/pgdg/key"
	initCommand := "pgha init --profile wide --address " + n1.Addr() + mirror
	if out := shell(t, n1, initCommand+" --postgres 17 --dry-run"); !strings.Contains(out, "PostgreSQL 17 from PGDG") {
		t.Error("the plan does not name the version and its source")
	}
	expectRefusal(ctx, t, n1, initCommand+" --postgres 17", "NO_PUBKEY") // PGDG's real key has not signed the stand-in
	expectRefusal(ctx, t, n1, initCommand+key+" --postgres 16", "apt has no package postgresql-16")
	_, token, _ := strings.Cut(shell(t, n1, initCommand+key+" --postgres 17"), "pgha join ")
	shell(t, n1, `pgha psql -c 'CREATE TABLE t AS SELECT 42 AS n'; pgha backup on --yes file:///srv/store; pgha backup now --yes
pgha backup key >/srv/recovery.key; tar -C /srv --mode=a+rwX -cf /store.tar store recovery.key || [ $? = 1 ]`)
	store, err := n1.Path("/store.tar")
	if err != nil {
		t.Fatal(err)
	}
	upload(n3, store, "/store.tar")
	for m, script := range map[*machine.Machine]string{
		// n2 finds the stand-in's key in the place of PGDG's.
		n2: "install -D /srv/pgdg/key /usr/share/postgresql-common/pgdg/apt.postgresql.org.gpg; pgha join" + mirror + " " +
			strings.Fields(token)[0],
		n3: "tar -C /srv -xf /store.tar; pgha init --restore-file /srv/recovery.key --as copy --address " + n3.Addr() + mirror + key,
	} {
		t.Run(m.Name(), func(t *testing.T) {
			t.Parallel()
			shell(t, m, script)
			out := shell(t, m, "patroni --version; pgha psql --node "+m.Name()+" -XAtc 'SELECT n, version() FROM t'")
			if !strings.Contains(out, "42|PostgreSQL 17.") || !strings.Contains(out, "patroni 4.") {
				t.Error("want the table on PostgreSQL 17 with Patroni 4")
			}
		})
	}
}
