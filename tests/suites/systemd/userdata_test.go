//go:build full && extended

package systemd_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/ops/backup/recoverybundle"
	"pgha/tests/kit/machine"
)

// testUserDataStaysOnline checks that no command that sets up a data node stops a PostgreSQL with user data.
func (h *singleHostSuite) testUserDataStaysOnline(t *testing.T) {
	ctx, m := timeoutContext(t, 5*time.Minute), h.n1
	dataDir := "/var/lib/postgresql/" + machine.PostgresMajor() + "/main"
	started := h.debianSQL(ctx, t, "SELECT pg_postmaster_start_time()")
	checkRefused := func(database, command string) {
		t.Helper()
		out := runLogged(ctx, t, m, 1, strings.Fields(command)...)
		for _, want := range []string{fmt.Sprintf("(databases: %q)", database), "--adopt " + dataDir, "systemctl stop"} {
			if !strings.Contains(out, want) {
				t.Errorf("%s: the error lacks %q", command, want)
			}
		}
	}
	peer := m.Addr()[:strings.LastIndex(m.Addr(), ".")] + ".250" // unused, on the test's own network
	mustRun(ctx, t, m, "sh", "-c", fmt.Sprintf("mkdir setup && cd setup && pgha token generate >join.secret && "+
		"echo 'nodes: [{name: n1, address: %s}, {name: n2, address: %s}]' >cluster.yml", m.Addr(), peer))

	h.debianSQL(ctx, t, "CREATE DATABASE shop")
	for _, command := range []string{
		"pgha init --yes",
		"pgha init --dry-run",
		"pgha init --yes --no-service",
		"pgha init --yes --restore " + recoverybundle.RecoveryKey{Store: "/srv/backups"}.String(),
		"pgha join --yes --secret-file setup/join.secret --server " + peer,
		"pgha up --yes --wait 1s --file setup/cluster.yml",
	} {
		checkRefused("shop", command)
	}
	runLogged(ctx, t, m, 0, "pgha", "init", "--dry-run", "--adopt", dataDir)
	h.debianSQL(ctx, t, "DROP DATABASE shop")

	h.debianSQL(ctx, t, "CREATE TABLE orders (id int)")
	checkRefused("postgres", "pgha init --yes")
	if now := h.debianSQL(ctx, t, "SELECT pg_postmaster_start_time()"); now != started {
		t.Errorf("PostgreSQL was restarted at %s", now)
	}
	if d := cmp.Diff(h.units, debianUnitStates(ctx, t, m)); d != "" {
		t.Errorf("services after the refusals (-before +after):\n%s", d)
	}
	mustRun(ctx, t, m, "test", "!", "-e", "/var/lib/pgha")

	// The remedy in the error message works.
	unit := "postgresql@" + machine.PostgresMajor() + "-main.service"
	mustRun(ctx, t, m, "systemctl", "stop", unit)
	runLogged(ctx, t, m, 0, "pgha", "init", "--dry-run")
	mustRun(ctx, t, m, "systemctl", "start", unit)

	h.debianSQL(ctx, t, "DROP TABLE orders")
	h.debianSQL(ctx, t, "CHECKPOINT") // removes the table's file
	mustRun(ctx, t, m, "rm", "-r", "setup")
}
