//go:build full && extended

package systemd_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/systemd"
	"pgha/tests/kit/machine"
)

// ensureServices provides a host with Debian's own PostgreSQL and HAProxy.
func (h *singleHostSuite) ensureServices(t *testing.T) {
	t.Helper()
	if h.units != nil {
		return
	}
	ctx, m := timeoutContext(t, 10*time.Minute), h.n1
	aptInstall(ctx, t, m, "--no-install-recommends", "postgresql", "haproxy")
	mustRun(ctx, t, m, "systemctl", "disable", "haproxy")       // it keeps running
	h.debianSQL(ctx, t, "CREATE ROLE mine CONNECTION LIMIT 42") // marks this server; a table would make init refuse
	h.units = debianUnitStates(ctx, t, m)
	want := map[string]string{
		"postgresql.service": "enabled active", "postgresql@" + machine.PostgresMajor() + "-main.service": "enabled-runtime active",
		"haproxy.service": "disabled active",
	}
	if d := cmp.Diff(want, h.units); d != "" {
		t.Fatalf("services of a host before pgha (-want +got):\n%s", d)
	}
}

// debianSQL runs a statement in Debian's own PostgreSQL.
func (h *singleHostSuite) debianSQL(ctx context.Context, t *testing.T, sql string) string {
	t.Helper()
	return mustRun(ctx, t, h.n1, "su", "postgres", "-c", `cd / && psql -XAt -p 5432 -c "`+sql+`"`)
}

// ensureNode provides a node with a new database in place of Debian's services.
func (h *singleHostSuite) ensureNode(t *testing.T) {
	t.Helper()
	h.ensureServices(t)
	if !h.initialized {
		runLogged(timeoutContext(t, 10*time.Minute), t, h.n1, 0, "pgha", "init", "--yes")
		h.initialized = true
	}
}

func (h *singleHostSuite) testRefusedInit(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.n1
	unit := filepath.Join(t.TempDir(), "taken.socket")
	if err := os.WriteFile(unit, []byte("[Socket]\nListenStream=8432\nAccept=yes\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for destination, file := range map[string]string{"/etc/systemd/system/taken.socket": unit,
		"/etc/systemd/system/taken@.service": "/dev/null"} {
		if err := m.Copy(file, destination); err != nil {
			t.Fatal(err)
		}
	}
	mustRun(ctx, t, m, "systemctl", "start", "taken.socket")
	out := runLogged(ctx, t, m, 1, "pgha", "init", "--yes")
	if !strings.Contains(out, "8432") || !strings.Contains(out, "systemd") {
		t.Error("the refusal does not name the port and who has it")
	}
	if d := cmp.Diff(h.units, debianUnitStates(ctx, t, m)); d != "" {
		t.Errorf("services after a refused init (-before +after):\n%s", d)
	}
	mustRun(ctx, t, m, "systemctl", "stop", "taken.socket")
	runLogged(ctx, t, m, int(api.Unknown), "pgha", "status")
}

func (h *singleHostSuite) testInitStopsServices(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.n1
	h.ensureNode(t)
	want := map[string]string{
		"postgresql.service": "masked inactive", "postgresql@" + machine.PostgresMajor() + "-main.service": "masked inactive",
		"haproxy.service": "masked inactive",
	}
	if d := cmp.Diff(want, debianUnitStates(ctx, t, m)); d != "" {
		t.Errorf("services of a node (-want +got):\n%s", d)
	}
	for _, p := range listProcesses(ctx, t, m) {
		if strings.Contains(p.args, "/var/lib/postgresql") || strings.Contains(p.args, "/etc/haproxy") {
			t.Errorf("still running: %v", p)
		}
	}
}

func (h *singleHostSuite) testPackageReinstall(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.n1
	checkPackageReinstall(ctx, t, m)
}

func (h *singleHostSuite) testResetRestoresServices(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.n1
	runLogged(ctx, t, m, 0, "pgha", "reset", "--yes")
	h.initialized = false
	mustRun(ctx, t, m, "test", "!", "-e", systemd.NeedrestartPath)
	checkRestored := func() {
		t.Helper()
		if d := cmp.Diff(h.units, debianUnitStates(ctx, t, m)); d != "" {
			t.Errorf("services (-before pgha +now):\n%s", d)
		}
		if got := h.debianSQL(ctx, t, "SELECT rolconnlimit FROM pg_roles WHERE rolname = 'mine'"); got != "42" {
			t.Errorf("the host's own PostgreSQL has %q, want 42", got)
		}
	}
	checkRestored()
	if got := unitProperty(ctx, t, m, "LoadState"); got != "not-found" {
		t.Errorf("pgha's unit is %s", got)
	}
	for _, p := range listProcesses(ctx, t, m) {
		if strings.Contains(p.args, "pgha") {
			t.Errorf("still running: %v", p)
		}
	}
	if err := m.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	// HAProxy was running but disabled, so it does not start at boot.
	mustRun(ctx, t, m, "systemctl", "start", "haproxy")
	checkRestored()
}

// debianUnitStates returns whether the services of the host are enabled and active.
func debianUnitStates(ctx context.Context, t *testing.T, m *machine.Machine) map[string]string {
	t.Helper()
	states := map[string]string{}
	for _, unit := range []string{"postgresql.service", "postgresql@" + machine.PostgresMajor() + "-main.service", "haproxy.service"} {
		states[unit] = unitStates(ctx, t, m, unit)
	}
	return states
}
