//go:build integration || full

package patroni

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/kit/must"
)

// The page's table has the launcher's patches in their order, says which are optional, and names tests that exist.
func TestPageListsPatches(t *testing.T) {
	text, err := os.ReadFile("../../../docs/development/patroni-patches.md")
	must.Succeed(t, err)
	page := string(text)
	var rows strings.Builder
	for _, row := range regexp.MustCompile("(?m)^\\| `(.+?)`( \\(optional\\))? \\|").FindAllStringSubmatch(page, -1) {
		rows.WriteString(row[1] + row[2] + "\n")
	}
	runLauncherScript(t, `
print('begin')
for patch in launcher.PATCHES:
    print(patch.name + ' (optional)' * bool(patch.drawback))
print('end')
`, "\nbegin\n"+rows.String()+"end\n")

	tests, err := exec.Command("grep", "-rhoE", "--include=*_test.go", `^func Test\w+`, ".", "../../../tests").Output()
	must.Succeed(t, err)
	for _, name := range regexp.MustCompile(`\bTest[A-Z]\w+`).FindAllString(page, -1) {
		if !slices.Contains(strings.Fields(string(tests)), name) {
			t.Errorf("the page names %s, which does not exist", name)
		}
	}
}

// changedPatroni lets a script change the installed Patroni as a new version might, and then start it.
const changedPatroni = `
import patroni.__main__
from patroni import postgresql, ha, api
from patroni.dcs import etcd3
from patroni.postgresql import rewind
patroni.__main__.main = lambda: print('started')
def start():
    try:
        launcher.main()
    except SystemExit as e:
        print('refused with', e.code)
`

func TestLauncherSkipsOptionalPatches(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PGHA_SOCKET", dir+"/.s.PGSQL.5432")
	runLauncherScript(t, changedPatroni+`
del postgresql.STOP_POLLING_INTERVAL, rewind.Rewind.read_postmaster_opts
options = etcd3.Etcd3.set_socket_options = lambda self, sock, options, added: None
start()
print('unchanged:', ha.time.sleep is launcher.time.sleep, not api.RestApiHandler.disable_nagle_algorithm, etcd3.Etcd3.set_socket_options is options)
print('applied:', postgresql.postmaster.pg_ctl_start is launcher.start_postmaster)
`, "\nstarted\nunchanged: True True True\napplied: True\n",
		"has no STOP_POLLING_INTERVAL", "Etcd3.set_socket_options has other parameters")
	want := []string{"shorten_poll_intervals", "enable_tcp_nodelay", "pgha_crash.install"}
	if diff := cmp.Diff(want, SkippedPatches(dir)); diff != "" {
		t.Errorf("skipped patches (-want +got):\n%s", diff)
	}
	runLauncherScript(t, changedPatroni+"start()", "\nstarted\n")
	if got := SkippedPatches(dir); len(got) > 0 {
		t.Errorf("the installed Patroni runs without %v", got)
	}
}

func TestLauncherRefusesWithoutRequiredPatch(t *testing.T) {
	for change, patch := range map[string]string{
		"del ha.Ha._handle_crash_recovery":                            "keep_rolled_back_wal",
		"ha.Ha.is_healthiest_node = lambda self, added: True":         "require_acknowledged_commits",
		"ha.Ha.process_sync_replication = lambda self, *, added=1: 0": "patch_sync_replication",
	} {
		runLauncherScript(t, changedPatroni+change+"\nstart()", "the patch "+patch+" does not fit Patroni", "refused with 70\n")
	}
}

func TestLauncherWaitsLongerForDistantPrimary(t *testing.T) {
	runLauncherScript(t, changedPatroni+`
from unittest.mock import Mock
from patroni import psycopg
psycopg.connect, ha.Ha.__init__ = lambda **kwargs: kwargs['connect_timeout'], lambda *args: None
launcher.allow_distant_primary()
daemon = Mock()
ha.Ha(daemon)
for daemon.nosync in (False, True):
    print(daemon.nosync, *(psycopg.connect(host=host, connect_timeout=3) for host in ('10.0.0.1', '/run')))
`, "\nFalse 3 3\nTrue 7 3\n")
}

func TestLauncherSetsPostmasterEnvironment(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PGHA_SOCKET", dir+"/.s.PGSQL.5433")
	t.Setenv("PGHA_ENVIRONMENT", `{"PGHA_ADDED": "1"}`)
	runLauncherScript(t, changedPatroni+`
launcher.patch_postmaster_environment()
environ = postgresql.postmaster.os.environ
print(environ['PGHOST'], environ['PGHA_ADDED'], launcher.os.readlink(environ['PGHOST'] + '/.s.PGSQL.5432'))
`, "\n"+dir+" 1 .s.PGSQL.5433\n")
}
