//go:build full && extended

package operations

import (
	"testing"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/manual"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/wait"
)

// TestEveryOutage adds to TestOutages the outages that need a restart of the primary.
func TestEveryOutage(t *testing.T) {
	c := clustertest.New(t, bin, clustertest.TolerantProfile)
	c.MustRun(t, "n1", "config", "set", "--yes", "--restart", "postgresql.max_prepared_transactions=5")
	r := newOutageRig(t, c)
	if t.Run("writes stopped by wraparound", r.checkWraparoundRunbook) {
		t.Run("together", func(t *testing.T) { r.checkOutages(t, r.orphanPreparedTransaction) })
	}
}

func (r *outageRig) orphanPreparedTransaction(t *testing.T) outage {
	r.Query(t, r.primary, "BEGIN; CREATE TABLE outages.orphan (); PREPARE TRANSACTION 'order''s $1'")
	return outage{"prepared transaction", api.CodeVacuumHeldBack, []string{`prepared transaction "order's $1"`}, func(t *testing.T) {
		r.Query(t, r.primary, "CREATE TABLE outages.orphan ()")
	}}
}

func (r *outageRig) checkWraparoundRunbook(t *testing.T) {
	r.Query(t, r.primary, "CREATE TABLE public.kept AS SELECT 1 AS id")
	o := r.ageTemporaryTable(t, r.Session(t, r.primary, 5432), 1<<31-2_900_000)
	r.MustRun(t, r.primary, "psql", "-c", "VACUUM (FREEZE)") // makes PostgreSQL compute its limits again
	r.MustFail(t, r.primary, []string{"psql", "-d", "app", "-c", "INSERT INTO public.kept VALUES (9)"}, "not accepting commands")
	c := r.awaitNamed(t, o)
	if !c.BlocksWrites || c.Command != remedy.Fix {
		t.Errorf("%+v does not lead to the repair", c)
	}
	r.awaitNotification(t, "problem", o.names...)
	t.Log(r.Pgha(t.Context(), r.primary, "doctor", "--fix", "--yes")) // its exit status is that of the remaining findings
	r.shell(t, manual.Block(t, "runbooks/wraparound.md", "TRUNCATE false"))
	o.checkCured(t)
	r.AwaitHealthy(t)
	r.Query(t, r.primary, "INSERT INTO public.kept VALUES (2)")
	const sum = "SELECT sum(id) FROM public.kept"
	r.CheckData(t, safety.LostCommits, r.primary, sum, "3")
	wait.Until(t, "the rows on the replica", func() bool { return r.Query(t, r.replica, sum, "--node", r.replica) == "3" })
}
