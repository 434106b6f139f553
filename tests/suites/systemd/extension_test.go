//go:build full && extended

package systemd_test

import (
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
)

// TestExtensionPackages needs hosts with their own packages: one extension is added before the second data node joins, and one after.
func TestExtensionPackages(t *testing.T) {
	ctx := timeoutContext(t, 20*time.Minute)
	offerExtensionPackages(t)
	cs := &clusterSuite{}
	for _, m := range cs.boot(t) {
		clustertest.Must(t, m.Copy(bin, installPath))
	}
	joins := cs.initFirstNode(ctx, t)
	runLogged(ctx, t, cs.n1, 0, "pgha", "db", "create", "shop")
	server := func(m *machine.Machine) string {
		return mustRun(ctx, t, m, "sh", "-c", "stat -c %i /usr/lib/postgresql/*/bin/postgres")
	}
	before := server(cs.n1)
	runLogged(ctx, t, cs.n1, 0, "pgha", "db", "extension", "add", "--yes", "shop", "hypopg")
	runLogged(ctx, t, cs.n2, 0, nonInteractiveArgs(joins[0])...)
	runLogged(ctx, t, cs.witness, 0, nonInteractiveArgs(joins[1])...)
	waitHealthy(t, cs.machines()...)
	runLogged(ctx, t, cs.n2, 0, "pgha", "db", "extension", "add", "--yes", "shop", "pg_cron")
	waitHealthy(t, cs.machines()...)
	if server(cs.n1) != before {
		t.Error("the server's program was replaced")
	}
	for _, m := range []*machine.Machine{cs.n1, cs.n2} {
		const sql = "SELECT (SELECT count(*) FROM public.hypopg()), current_setting('cron.database_name')"
		if got := mustRun(ctx, t, m, "pgha", "psql", "--node", m.Name(), "-XAtd", "shop", "-c", sql); strings.TrimSpace(got) != "0|shop" {
			t.Errorf("the extensions on %s: %s", m.Name(), got)
		}
	}
}

// offerExtensionPackages lets the hosts that boot during this test install hypopg and pg_cron.
func offerExtensionPackages(t *testing.T) {
	usual := machine.ExtraPackages
	t.Cleanup(func() { machine.ExtraPackages = usual })
	machine.ExtraPackages = []string{"?name(^postgresql-[0-9]+-hypopg$)", "?name(^postgresql-[0-9]+-cron$)"}
}
