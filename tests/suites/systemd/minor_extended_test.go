//go:build full && extended

package systemd_test

import (
	_ "embed"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

//go:embed testdata/minor_update.sh
var minorUpdateScript string

// minorSuite updates between the oldest and the newest minor version that this machine's apt offers.
type minorSuite struct {
	clusterSuite
	server         string
	oldest, newest string
	ready          bool
}

func TestMinorUpdate(t *testing.T) {
	ms := &minorSuite{server: "postgresql-" + machine.PostgresMajor()}
	ms.oldest, ms.newest = offeredVersions(t, ms.server)
	boot := func(t *testing.T) []*machine.Machine {
		ms.ready = false
		return ms.boot(t)
	}
	runScenarios(t, boot, []scenario{
		{"by command", ms.ensureOldVersion, func(t *testing.T) {
			ms.checkUpdate(t, func() {
				runLogged(timeoutContext(t, 10*time.Minute), t, ms.n1, 0, "pgha", "upgrade", "postgres", "--yes")
			})
		}},
		{"in the window", ms.ensureOldVersion, func(t *testing.T) {
			ms.checkUpdate(t, func() { ms.checkRollingRun(t, false, func() { ms.openWindow(t, time.Hour) }) })
		}},
		{"by hand", ms.ensureOldVersion, ms.testUpdateByHand},
	})
}

func offeredVersions(t *testing.T, name string) (oldest, newest string) {
	out, err := exec.CommandContext(t.Context(), "apt-cache", "madison", name).Output()
	clustertest.Must(t, err)
	var versions []string
	for line := range strings.Lines(string(out)) {
		versions = append(versions, strings.Fields(line)[2])
	}
	versions = slices.Compact(versions)
	if len(versions) < 2 {
		t.Fatalf("apt must offer two versions of %s, but has %v: use SYSTEM=bookworm", name, versions)
	}
	return versions[len(versions)-1], versions[0]
}

// provide copies the packages of one version to a directory on all hosts.
func (ms *minorSuite) provide(t *testing.T, version, dir string) {
	download := exec.CommandContext(t.Context(), "apt-get", "download", "-o", "APT::Sandbox::User=root",
		ms.server+"="+version, "postgresql-client-"+machine.PostgresMajor()+"="+version, "libpq5="+version)
	download.Dir = t.TempDir()
	if out, err := download.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	files, err := filepath.Glob(download.Dir + "/*.deb")
	clustertest.Must(t, err)
	for _, m := range ms.machines() {
		mustRun(t.Context(), t, m, "mkdir", "-p", dir)
		for _, file := range files {
			clustertest.Must(t, m.Copy(file, dir+"/"+filepath.Base(file)))
		}
	}
}

// ensureOldVersion provides a cluster that runs the oldest version and preloads nothing, as those of earlier pgha versions do.
func (ms *minorSuite) ensureOldVersion(t *testing.T) {
	ctx := timeoutContext(t, 10*time.Minute)
	if !ms.ready {
		ms.ensureSettled(t)
		ms.provide(t, ms.oldest, "/opt/minor/old")
		ms.provide(t, ms.newest, "/opt/minor/new")
		ms.runOnAll(t, "sh", "-c", minorUpdateScript)
		runLogged(ctx, t, ms.n1, 0, "pgha", "config", "set", "--yes", "--restart", "postgresql.shared_preload_libraries=pg_stat_statements")
		ms.ready = true
	}
	mustRun(ctx, t, ms.n1, "pgha", "config", "set", "--yes", "updates.window=off")
	ms.installByHand(t, "/opt/minor/old")
	runLogged(ctx, t, ms.n1, 0, "pgha", "upgrade", "postgres", "--yes", "--no-download")
	waitHealthy(t, ms.machines()...)
}

func (ms *minorSuite) installByHand(t *testing.T, dir string) {
	for _, m := range []*machine.Machine{ms.n1, ms.n2} {
		mustRun(timeoutContext(t, 5*time.Minute), t, m, "sh", "-c", "DEBIAN_FRONTEND=noninteractive dpkg --skip-same-version -i "+dir+"/*.deb")
	}
}

// startSessions opens session after session from n1, and calls PL/pgSQL in each. stop returns their errors.
func (ms *minorSuite) startSessions(t *testing.T) (stop func() []string) {
	url := fmt.Sprintf("postgresql://%s:%s@%s,%s/%s", testbed.AppUser, testbed.AppPassword, ms.n1.Addr(), ms.n2.Addr(), testbed.AppDatabase)
	mustRun(t.Context(), t, ms.n1, "sh", "-c", `rm -f /run/sessions.*; cp /usr/lib/postgresql/*/bin/psql /run/sessions.psql
		systemd-run --unit=sessions --collect sh -c \
		'while [ ! -e /run/sessions.stop ]; do /run/sessions.psql -Xc "$0" "$1" >>/run/sessions.log 2>&1; sleep 0.05; done' "$0" "$1"`,
		"DO 'BEGIN END'", url)
	return func() []string {
		out := mustRun(t.Context(), t, ms.n1, "sh", "-c", "touch /run/sessions.stop; systemctl stop sessions; cat /run/sessions.log")
		lines := strings.Split(strings.TrimSpace(out), "\n")
		if !slices.Contains(lines, "DO") {
			t.Fatalf("no session has worked:\n%s", out)
		}
		t.Logf("the sessions printed %d lines", len(lines))
		return slices.DeleteFunc(lines, func(line string) bool { return line == "DO" })
	}
}

func (ms *minorSuite) checkUpdate(t *testing.T, update func()) {
	_, replica := ms.primaryAndReplica(t)
	stop := ms.startSessions(t)
	update()
	failures := stop()
	// A switchover ends at most the one session that is open at that moment.
	text := strings.Join(failures, "\n")
	t.Log(text)
	if strings.Contains(text, "library") || strings.Count(text, "FATAL")+strings.Count(text, "psql:") > 1 {
		t.Errorf("clients saw more than one switchover:\n%s", text)
	}
	if s := waitHealthy(t, ms.machines()...); s.Leader != replica.Name() || s.Conditions.Has(api.CodePackagesPending) {
		t.Errorf("%s is the primary, with the conditions %v", s.Leader, s.Conditions)
	}
	ms.checkNewestRuns(t)
}

func (ms *minorSuite) checkNewestRuns(t *testing.T) {
	for _, m := range []*machine.Machine{ms.n1, ms.n2} {
		got := mustRun(t.Context(), t, m, "pgha", "psql", "--node", m.Name(), "-XAtc", "SHOW server_version")
		if !strings.Contains(got, ms.newest) {
			t.Errorf("%s runs %s, want %s", m.Name(), got, ms.newest)
		}
		mustRun(t.Context(), t, m, "test", "-e", apt.UpdateExclusionsPath)
	}
}

// testUpdateByHand replaces the files under both servers, and ends replication. The status must tell the truth either way: not
// every pair of versions is incompatible.
func (ms *minorSuite) testUpdateByHand(t *testing.T) {
	ctx := timeoutContext(t, 10*time.Minute)
	primary, replica := ms.primaryAndReplica(t)
	ms.installByHand(t, "/opt/minor/new")
	ms.execSQL(ctx, t, "SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
	if out, err := primary.Run(ctx, "pgha", "psql", "-Xc", "DO 'BEGIN END'"); err == nil {
		t.Logf("%s works with the files of %s", ms.oldest, ms.newest)
	} else {
		t.Log(out)
		waitStatus(t, ms.witness, "critical conditions with the server's error", func(s api.Status) bool {
			return len(s.Conditions.With(api.CodeServerFilesReplaced)) == 2 && s.Conditions.Has(api.CodeClientLogin)
		})
		runLogged(ctx, t, replica, 1, "pgha", "status")
	}
	runLogged(ctx, t, primary, 0, "pgha", "upgrade", "postgres", "--yes", "--no-download")
	waitHealthy(t, ms.machines()...)
	ms.checkNewestRuns(t)
}
