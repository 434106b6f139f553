//go:build full && extended

package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/pg/pgbouncer"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestPoolerOfRelease follows the schemas of 0.4.0 through mixed versions, the complete upgrade and a downgrade. It cannot share the
// cluster of TestReleased, whose sessions must reach PostgreSQL without a pooler.
func TestPoolerOfRelease(t *testing.T) {
	u := newReleasedCluster(t, fourthRelease, clustertest.TolerantProfile)
	u.MustRun(t, "n1", "db", "create", "--owner", testbed.AppUser, "private")
	u.MustRun(t, "n1", "config", "set", "--yes", "pooler=transaction")
	old := u.AwaitHealthy(t).Leader
	first := clustertest.OtherDataNode(old)
	u.awaitFormerSchema(t, old, "private", true)
	checkLogins := func() {
		t.Helper()
		u.ExecAsApp(t, old, "private", "SELECT")
		u.ExecAsApp(t, first, "private", "SELECT")
	}

	t.Log("only the replica runs the new version")
	u.MustRun(t, old, "upgrade", "--yes", "--allow-older", "--binary", bin, "--node", first)
	u.AwaitCondition(t, old, api.CodeMixedVersions)
	checkLogins()

	t.Log("only the primary runs the new version")
	u.MustRun(t, old, "switchover", first)
	u.Query(t, first, "CREATE DATABASE later TEMPLATE template0")
	u.awaitFormerSchema(t, first, "later", true)
	u.ExecAsApp(t, old, "later", "SELECT")
	checkLogins()

	t.Log("all nodes run the new version")
	held := u.Session(t, old, 5432)
	u.MustRun(t, first, "upgrade", "--yes", "--allow-older")
	for _, database := range []string{"private", "later", "template1"} {
		u.awaitFormerSchema(t, first, database, false)
	}
	checkLogins()
	clustertest.Must(t, held.Ping(timeoutContext(t, waitTimeout)))
	version, err := u.Host(first).Run(timeoutContext(t, waitTimeout), "/usr/sbin/pgbouncer", "--version")
	clustertest.Must(t, err)
	central := pgbouncer.HasAuthDatabase(strings.TrimPrefix(version, "PgBouncer "))
	u.awaitTrue(t, u.Addr(first), 5432, fmt.Sprintf("SELECT bool_and(nspname !~ 'pgha') = %t FROM pg_namespace", central))
	u.AwaitHealthy(t)

	t.Log("all nodes run the release again")
	u.MustRun(t, first, "upgrade", "--yes", "--allow-older", "--binary", u.binaryPath(fourthRelease.version))
	u.waitForVersions(t, first, allNodesAt(fourthRelease.version))
	u.awaitFormerSchema(t, first, "private", true)
	checkLogins()
}

// awaitFormerSchema waits until a dump has the release's schema, or else until it does not mention pgha at all.
func (u *upgradeSuite) awaitFormerSchema(t *testing.T, primary, database string, want bool) {
	t.Helper()
	what := fmt.Sprintf("the presence of the former schema in %s to be %t", database, want)
	clustertest.Must(t, testbed.Until(timeoutContext(t, waitTimeout), what, func() error {
		dump := u.Dump(t, primary, database)
		if want && strings.Contains(dump, "CREATE SCHEMA pgha_pooler") || !want && !strings.Contains(dump, "pgha") {
			return nil
		}
		return fmt.Errorf("the dump is:\n%s", dump)
	}))
}
