//go:build full && extended

package applications

import (
	"os/exec"
	"strings"
	"testing"

	"pgha/tests/kit/cache"
	"pgha/tests/kit/clustertest"
)

// TestCollationOfAnotherRelease upgrades the C library to a release that sorts text differently, and follows
// pgha's advice to repair the indexes. The hosts keep the new library, so the test has its own cluster.
func TestCollationOfAnotherRelease(t *testing.T) {
	c := newNodePair(t, clustertest.New(t, bin))
	glibcDir := downloadNextGlibc(t)
	// Replace all of glibc at once, because its libraries must match.
	upgrade := "cp -a " + glibcDir + "/usr/lib/x86_64-linux-gnu /run/glibc; " +
		"mount -t overlay overlay -o lowerdir=/run/glibc:/usr/lib/x86_64-linux-gnu /usr/lib/x86_64-linux-gnu; " +
		"I18NPATH=" + glibcDir + "/usr/share/i18n localedef -i lv_LV -f UTF-8 /usr/lib/locale/lv_LV.utf8"
	for _, host := range []string{c.primary, c.replica} { // PostgreSQL reads the locale list at startup
		c.runScript(t, host, "localedef -i lv_LV -f UTF-8 /usr/lib/locale/lv_LV.utf8")
		c.MustRun(t, host, "restart", "--yes", host)
		c.AwaitHealthy(t)
	}
	c.execSQL(t, "postgres", "CREATE DATABASE riga LOCALE 'lv_LV.utf8' TEMPLATE template0")
	c.execSQL(t, "riga", "CREATE TABLE words AS SELECT chr(i) || chr(j) AS word FROM generate_series(97, 122) i, generate_series(97, 122) j",
		"CREATE UNIQUE INDEX ON words (word)")

	c.runScript(t, c.replica, upgrade)
	c.MustRun(t, c.primary, "restart", c.replica)
	const problem = "the collation has changed, so indexes miss rows here and allow duplicates: "
	remedy := c.awaitRemedy(t, c.replica+" sorts lv_LV.utf8 differently from database riga", problem,
		"upgrade both data nodes to the same OS release, then: pgha collation reindex riga")
	c.runScript(t, c.primary, upgrade)
	c.MustRun(t, c.primary, "restart", "--yes", c.primary)
	c.MustFail(t, c.primary, []string{"collation", "refresh", "riga"}, "pgha collation reindex riga")
	_, remedy, _ = strings.Cut(remedy, "then: pgha ")
	c.MustRun(t, c.primary, append(strings.Fields(remedy), "--yes")...)
	c.AwaitHealthy(t)
	c.execSQL(t, "riga", "CREATE EXTENSION amcheck", "SELECT bt_index_check('words_word_idx', true)")
	c.execSQL(t, "postgres", "DROP DATABASE riga")
}

// downloadNextGlibc returns a directory with the C library of the next Debian release.
func downloadNextGlibc(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	script := cache.MirrorFunctions + `mirror=$(mirror_of trixie)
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
	cmd := exec.CommandContext(clustertest.Within(t, clustertest.Timeout), "sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("fetch the C library of the next release: %v: %s", err, out)
	}
	return dir
}
