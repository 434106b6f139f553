//go:build full

package ordinary

import (
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/lab/testbed"
	"pgha/tests/undertest"
)

// successor: the cluster is healthy only as long as the node that would take over can
// serve every database; it says what lacks, and what it says to do helps.
func successor(t *testing.T, c *undertest.Cluster) {
	first := c.Healthy(t).Leader
	second := undertest.Other(first)
	sql := func(t *testing.T, database string, statements ...string) {
		t.Helper()
		args := []string{"psql", "-d", database, "-X", "-q", "-v", "ON_ERROR_STOP=1"}
		for _, s := range statements {
			args = append(args, "-c", s)
		}
		c.Do(t, second, args...)
	}
	on := func(t *testing.T, host, script string) {
		t.Helper()
		if _, err := c.Host(host).Run(undertest.Within(t, undertest.Wait), "sh", "-ec", script); err != nil {
			t.Fatal(err)
		}
	}
	// told waits for a line about the second node, and returns what it says to do.
	told := func(t *testing.T, verdict, what, command string) string {
		t.Helper()
		var mend string
		c.Await(t, first, what, func(s api.Status) bool {
			i := slices.IndexFunc(s.ToDo, func(line string) bool { return strings.Contains(line, what) })
			if i < 0 || s.Health != api.Degraded || !strings.Contains(s.Verdict, verdict) {
				return false
			}
			_, mend, _ = strings.Cut(s.ToDo[i], what)
			return strings.HasPrefix(mend, command)
		})
		return mend
	}

	for _, host := range []string{first, second} { // each has locales of its own
		on(t, host, "mkdir /run/locale; cp -a /usr/lib/locale/. /run/locale; mount --bind /run/locale /usr/lib/locale; cp /etc/locale.gen /run; mount --bind /run/locale.gen /etc/locale.gen")
	}

	t.Run("a locale", func(t *testing.T) {
		on(t, first, "localedef -i de_DE -f UTF-8 /usr/lib/locale/de_DE.utf8")
		sql(t, "postgres", `CREATE DATABASE "La ""den" LOCALE 'de_DE.utf8' TEMPLATE template0`)
		mend := told(t, second+` cannot open database La "den: it has no locale de_DE.utf8`, `nobody can open database La "den here: `, "apt install locales; ")
		err := testbed.Until(undertest.Within(t, undertest.Wait), "pgha doctor to name the locale", func() error {
			out, err := c.Host(first).Command(undertest.Within(t, undertest.Wait), bin, "doctor").CombinedOutput()
			if said := string(out); err == nil || !strings.Contains(said, "locale de_DE.utf8") || !strings.Contains(said, "locale-gen") {
				return errors.Join(errors.New(said), err)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		mend, restart := strings.CutSuffix(strings.TrimPrefix(mend, "apt install locales; "), "; pgha restart "+second)
		if !restart {
			t.Fatalf("to do: %s", mend)
		}
		on(t, second, mend)
		c.Do(t, first, "restart", second)
		c.Healthy(t)
		sql(t, "postgres", `DROP DATABASE "La ""den"`)
	})

	t.Run("another release's order of text", func(t *testing.T) {
		next := nextDebian(t)
		// All of it at once: its parts work with each other alone.
		upgrade := "cp -a " + next + "/usr/lib/x86_64-linux-gnu /run/glibc; mount -t overlay overlay -o lowerdir=/run/glibc:/usr/lib/x86_64-linux-gnu /usr/lib/x86_64-linux-gnu; " +
			"I18NPATH=" + next + "/usr/share/i18n localedef -i lv_LV -f UTF-8 /usr/lib/locale/lv_LV.utf8"
		for _, host := range []string{first, second} { // PostgreSQL reads their list when it starts
			on(t, host, "localedef -i lv_LV -f UTF-8 /usr/lib/locale/lv_LV.utf8")
			c.Do(t, host, "restart", "--yes", host)
			c.Healthy(t)
		}
		sql(t, "postgres", "CREATE DATABASE riga LOCALE 'lv_LV.utf8' TEMPLATE template0")
		sql(t, "riga", "CREATE TABLE words AS SELECT chr(i) || chr(j) AS word FROM generate_series(97, 122) i, generate_series(97, 122) j", "CREATE UNIQUE INDEX ON words (word)")

		on(t, second, upgrade)
		c.Do(t, first, "restart", second)
		const what = "the order has changed, so that indexes miss rows here and let duplicates in: "
		mend := told(t, second+" sorts lv_LV.utf8 otherwise than database riga", what, "bring both data nodes to the same release of the system, then: pgha collation reindex riga")
		on(t, first, upgrade)
		c.Do(t, first, "restart", "--yes", first)
		c.Refused(t, first, []string{"collation", "refresh", "riga"}, "pgha collation reindex riga")
		_, mend, _ = strings.Cut(mend, "then: pgha ")
		c.Do(t, first, append(strings.Fields(mend), "--yes")...)
		c.Healthy(t)
		sql(t, "riga", "CREATE EXTENSION amcheck", "SELECT bt_index_check('words_word_idx', true)")
		sql(t, "postgres", "DROP DATABASE riga")
	})

	t.Run("a library", func(t *testing.T) {
		lib := "$(dirname $(ls /usr/lib/postgresql/*/lib/pg_trgm.so | tail -n 1))"
		on(t, second, "mkdir /run/pglib; cp -a "+lib+"/. /run/pglib; rm /run/pglib/pg_trgm.so; mount --bind /run/pglib "+lib)
		sql(t, "app", "CREATE EXTENSION pg_trgm")
		told(t, second+" has no library pg_trgm, which database app uses", "what database app calls of it fails here: ", "apt install postgresql-")
		on(t, second, "umount -l $(dirname $(ls -d /usr/lib/postgresql/*/lib/pgxs | tail -n 1))")
		c.Healthy(t)
		sql(t, "app", "DROP EXTENSION pg_trgm")
	})

	t.Run("a directory without which PostgreSQL does not start", func(t *testing.T) {
		on(t, first, "install -d -m 700 -o postgres -g postgres /var/lib/pgha/fast")
		sql(t, "postgres", "SET synchronous_commit = local", "CREATE TABLESPACE fast LOCATION '/var/lib/pgha/fast'")
		on(t, second, told(t, second+" is not a running replica", `directory "/var/lib/pgha/fast" does not exist: `, "install -d "))
		c.Healthy(t)
		sql(t, "postgres", "DROP TABLESPACE fast")
		c.Healthy(t)
		for _, host := range []string{first, second} {
			c.Do(t, host, "psql", "--node", host, "-c", "CHECKPOINT") // no recovery looks for it any more
			on(t, host, "rm -r /var/lib/pgha/fast")
		}
	})

	t.Run("a database that is closed to all but its users", func(t *testing.T) {
		sql(t, "postgres", "REVOKE CONNECT ON DATABASE postgres FROM PUBLIC")
		w, err := c.StartWriter(t.Context(), c.NextID(), first, second)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.Stop() })
		c.GoesOn(t, w)
		if err := c.PowerOff(first); err != nil {
			t.Fatal(err)
		}
		c.Await(t, second, second+" to take over", func(s api.Status) bool { return s.Leader == second })
		c.GoesOn(t, w)
		if err := c.PowerOn(undertest.Within(t, undertest.Wait), first); err != nil {
			t.Fatal(err)
		}
		c.Healthy(t) // the old primary was rewound
		c.Writes = append(c.Writes, w.Stop()...)
		c.NothingLost(t)
		sql(t, "postgres", "GRANT CONNECT ON DATABASE postgres TO PUBLIC")
	})
}

// nextDebian returns a directory with the C library of the release after this one.
func nextDebian(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	const script = `mirror=$(apt-get indextargets --format '$(REPO_URI) $(RELEASE) $(COMPONENT)' 'Identifier: Packages' | awk '$2 == "bookworm" && $3 == "main" { print $1; exit }')
mkdir -p lists/partial cache/archives/partial
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >sources.list
apt() {
	apt-get -q -o Dir::Etc::sourcelist="$PWD/sources.list" -o Dir::Etc::sourceparts=/dev/null -o Dir::State::lists="$PWD/lists" -o Dir::Cache="$PWD/cache" \
		-o APT::Sandbox::User=root -o Acquire::Languages=none -o Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false -o Acquire::Retries=5 "$@"
}
apt update
apt download libc6 locales
for package in *.deb; do dpkg-deb -x "$package" .; done
chmod 755 .`
	cmd := exec.CommandContext(undertest.Within(t, undertest.Wait), "sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("fetch the C library of the next release: %v: %s", err, out)
	}
	return dir
}
