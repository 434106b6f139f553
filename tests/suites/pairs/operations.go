package pairs

import (
	"slices"
	"testing"

	"pgha/api"
	"pgha/tests/kit/safety"
)

// RestoreWorker is the argument of the pgBackRest processes that copy the files of a restore.
const RestoreWorker = "restore:local"

// The operations that copy the database. Each is held in the middle of its copy.
var (
	Reinit = Operation{Name: "reinit", Kind: string(api.OpReinit), Prepare: prepareReinit}
	Repair = Operation{Name: "recover data", Kind: string(api.OpRecoverData), Prepare: prepareRepair, Verify: verifyRepair}
	Beside = Operation{Name: "beside", Kind: string(api.OpRestoreBeside), Prepare: prepareBeside, Verify: verifyBeside}
	Table  = Operation{Name: "table", Kind: string(api.OpRestoreTable), Prepare: prepareTable, Verify: verifySales}

	Restore = restoreInPlace("restore")
	Discard = restoreInPlace("discard", "--discard")
)

// prepareReinit prefers a remote node, which leaves the replica available for a failover.
func prepareReinit(t *testing.T, tr *Trial) []string {
	node := tr.Replica
	if tr.Host(string(Remote)) != nil {
		node = string(Remote)
	}
	tr.StopAt(t, node, MidCopy("pg_basebackup"))
	return []string{"reinit", "--yes", node}
}

func prepareRepair(t *testing.T, tr *Trial) []string {
	tr.DamagePage(t, tr.Replica, "stock23") // the model never changes this table
	tr.MustFail(t, tr.Primary, []string{"doctor", "--data"}, tr.Replica+": DAMAGED")
	tr.StopAt(t, tr.Replica, MidCopy("pg_basebackup"))
	return []string{"recover", "data", "--yes"}
}

func verifyRepair(t *testing.T, tr *Trial) {
	tr.AwaitHealthy(t)
	tr.MustRun(t, tr.Primary, "doctor", "--data")
}

func restoreInPlace(name string, flags ...string) Operation {
	return Operation{
		Name: name, Kind: string(api.OpRestore), DiscardsCommits: true,
		Prepare: func(t *testing.T, tr *Trial) []string { return prepareRestore(t, tr, tr.Primary, flags...) },
		Verify: func(t *testing.T, tr *Trial) {
			tr.Model.Version--
			tr.AwaitNewBackups(t)
		},
	}
}

// prepareRestore changes the model, and returns the command that restores the version before it on the worker.
func prepareRestore(t *testing.T, tr *Trial, worker string, flags ...string) []string {
	target := tr.markPoint(t)
	tr.Model.Change(t, tr.Primary)
	if tr.Disturbance.DeletesBackups {
		tr.neededBackup = slices.Max(tr.listBackups(t, worker))
		// pgha deletes no backup that frees almost nothing. This is 80 MB of WAL that does not compress.
		tr.Query(t, tr.Primary, `SELECT count(pg_logical_emit_message(true, 'noise', noise)) FROM generate_series(1, 20),
			(SELECT string_agg(sha512(int4send(i)), '') AS noise FROM generate_series(1, 65536) i) block`)
		tr.MustRun(t, tr.Primary, "backup", "now", "--full")
	}
	tr.StopAt(t, worker, MidCopy(RestoreWorker))
	return append([]string{"restore", "--yes", "--to", target}, flags...)
}

func prepareBeside(t *testing.T, tr *Trial) []string {
	return prepareRestore(t, tr, tr.Replica, "--beside")
}

func verifyBeside(t *testing.T, tr *Trial) {
	earlier := tr.Model
	earlier.Version--
	earlier.CheckCopy(t, tr.Owner)
	tr.MustRun(t, tr.Owner, "restore", "drop", "--yes")
}

func prepareTable(t *testing.T, tr *Trial) []string {
	tr.checksum = tr.LoadSales(t)
	args := prepareRestore(t, tr, tr.Replica, "--table", "sales", "-d", "app")
	tr.Query(t, tr.Primary, "DROP TABLE sales")
	return args
}

func verifySales(t *testing.T, tr *Trial) {
	tr.AwaitHealthy(t)
	tr.Model.Check(t, tr.dataNodes()...) // waits for the replay
	for _, node := range tr.dataNodes() {
		tr.CheckSales(t, safety.WrongRestoredData, node, tr.checksum, "--node", node)
	}
	// A second restore would have found the table, and put the rows into a schema of their own.
	tr.CheckData(t, safety.WrongRestoredData, tr.Owner, "SELECT count(*) FROM pg_class WHERE relname = 'sales'", "1")
}
