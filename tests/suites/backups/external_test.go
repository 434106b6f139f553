//go:build full

package backups

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// TestRestoreExternalState follows a subscription, a logical slot and an unlogged table through a restore and its undo.
// It has its own node, because the fixture's prepared transaction blocks the creation of logical slots.
func TestRestoreExternalState(t *testing.T) {
	r := clustertest.NewEmpty(t, bin)
	clustertest.Must(t, r.AddHosts(timeoutCtx(t, waitTimeout), "n1"))
	_, err := r.Init(timeoutCtx(t, waitTimeout), "n1")
	clustertest.Must(t, err)
	r.EnableBackups(t)
	r.MustRun(t, "n1", "psql", "-c", "CREATE DATABASE "+testbed.AppDatabase)
	r.Query(t, "n1", "SELECT pg_create_logical_replication_slot('warehouse', 'pgoutput')")
	r.Query(t, "n1", `CREATE UNLOGGED TABLE carts AS SELECT generate_series(1, 1000) AS id;
CREATE SUBSCRIPTION prices CONNECTION 'host=/nonexistent' PUBLICATION p WITH (connect = false); ALTER SUBSCRIPTION prices ENABLE`)
	r.Query(t, "n1", "CREATE USER leaver")
	r.MustRun(t, "n1", "backup", "point", "subscribed")
	r.Query(t, "n1", "DROP USER leaver")
	plan := r.MustRun(t, "n1", "restore", "--to", "point:subscribed", "--dry-run")
	for _, want := range []string{"app.public.carts", "warehouse", "app.prices", "passwords", "--offline"} {
		if !strings.Contains(plan, want) {
			t.Errorf("the plan lacks %q:\n%s", want, plan)
		}
	}
	awaitWarnings := func(subscription, slot bool) {
		t.Helper()
		r.AwaitStatus(t, "n1", "the expected warnings", func(s api.Status) bool {
			todo := strings.Join(s.Conditions.With(api.CodeLogicalReplication).Lines(), "\n")
			return strings.Contains(todo, "copied again (app.prices)") == subscription &&
				strings.Contains(todo, "restore (warehouse)") == slot
		})
	}
	const state = "SELECT subenabled, (SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'warehouse') FROM pg_subscription"
	restore := r.Host("n1").Command(timeoutCtx(t, waitTimeout), bin, "restore", "--to", "point:subscribed", "--offline", "--yes")
	out, err := restore.CombinedOutput()
	if err != nil || strings.Contains(string(out), "keeps serving") || !strings.Contains(string(out), "can log in again: leaver;") {
		t.Fatalf("the restore must stop first, and name the dropped user (%v):\n%s", err, out)
	}
	awaitWarnings(true, true)
	r.CheckData(t, safety.WrongRestoredData, "n1", state, "f|0")

	out, err = r.Host("n1").Command(timeoutCtx(t, waitTimeout), bin, "restore", "undo", "--yes").CombinedOutput()
	_, load, found := strings.Cut(string(out), "delete the file: pgha ")
	if err != nil || !found {
		t.Fatalf("the undo did not save the unlogged rows (%v):\n%s", err, out)
	}
	load, _, _ = strings.Cut(load, "\n")
	_, err = r.Host("n1").Run(timeoutCtx(t, waitTimeout), "sh", "-c", `"$0" `+load, bin)
	clustertest.Must(t, err)
	r.CheckData(t, safety.WrongRestoredData, "n1", "SELECT count(*) FROM carts", "1000")
	awaitWarnings(true, false)
	r.CheckData(t, safety.WrongRestoredData, "n1", state, "f|1")
	r.Query(t, "n1", "ALTER SUBSCRIPTION prices SET (slot_name = NONE); DROP SUBSCRIPTION prices")
	awaitWarnings(false, false)
}
