//go:build full && extended

package backups

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/clustertest"
)

func TestDamagedDataVariants(t *testing.T) {
	r := sharedRig(t)
	defer r.withBackups(t)()
	r.damageStep(t, "the weekly verification", r.findDamageOnSchedule)
	r.damageStep(t, "a query meets the damage", r.rememberChecksumFailure)
	r.damageStep(t, "a table, and another table's index on the replica", r.repairBothNodes)
	r.damageStep(t, "a deleted file with unwritten changes", r.repairDeletedFile)
	r.damageStep(t, "a catalog that every session needs", r.repairCatalog)
	r.damageStep(t, "a truncated primary without its replica", r.findTruncationAlone)
	r.damageStep(t, "both copies", r.restoreDamagedTable)
}

func dataOf(s api.Status, node string) api.DataState {
	return s.Members[slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == node })].Data
}

func (r *testRig) findDamageOnSchedule(t *testing.T, primary, replica string) {
	r.MustRun(t, primary, "reinit", "--yes", "--discard", replica)
	r.MustRun(t, primary, "backup", "now", "--full")
	r.DamagePage(t, replica, "cold_pkey")
	clustertest.Must(t, os.Truncate(r.RelationFile(t, primary, "cold_pkey"), 2*8192))
	r.AgeVerification(t)
	s := r.AwaitCondition(t, "witness", api.CodeDataDamaged, primary)
	if skipped := dataOf(s, replica); skipped.Skipped != 1 || skipped.IsDamaged() {
		t.Errorf("the pages that a backup has just read were read again: %+v", skipped)
	}
	r.MustFail(t, "witness", []string{"status"}, "the index public.cold_pkey", "(checksums by a backup)")
	r.MustRun(t, replica, "recover", "data", "--yes")
	r.requireLeader(t, primary)
}

func (r *testRig) rememberChecksumFailure(t *testing.T, primary, replica string) {
	readIndex := []string{"psql", "--node", replica, "-d", "app", "-c", coldKeys}
	r.DamagePage(t, replica, "cold_pkey")
	r.MustRun(t, primary, "restart", "--yes", replica) // empties shared_buffers
	r.MustFail(t, replica, readIndex, "invalid page")
	r.AwaitCondition(t, primary, api.CodeChecksumFailures, replica)
	clustertest.Must(t, r.PowerOff(replica))
	clustertest.Must(t, r.PowerOn(t.Context(), replica))
	r.AwaitStatus(t, primary, "the name of the index", func(s api.Status) bool {
		return s.Promise.Holds && strings.Contains(dataOf(s, replica).DamageText(), "public.cold_pkey")
	})
	clustertest.AwaitTrue(t, "another checksum failure", func() bool {
		_, err := r.Pgha(timeoutCtx(t, waitTimeout), replica, readIndex...)
		return err != nil && strings.Contains(err.Error(), "invalid page")
	})
	r.MustRun(t, primary, "recover", "data", "--yes")
	r.AwaitNoFindings(t, primary)
}

func (r *testRig) repairBothNodes(t *testing.T, primary, replica string) {
	r.Query(t, primary, "CREATE TABLE other AS TABLE cold; CREATE INDEX other_id ON other (id)")
	r.DamagePage(t, primary, "cold")
	r.DamagePage(t, replica, "other_id")
	r.MustFail(t, primary, []string{"recover", "data", "--yes", "--discard"}, "the plan did not cover")
	r.MustRun(t, primary, "recover", "data", "--yes", "--discard")
	r.requireLeader(t, replica)
	r.Query(t, primary, "DROP TABLE other")
}

// Every checkpoint fails until the server stops.
func (r *testRig) repairDeletedFile(t *testing.T, primary, _ string) {
	file := r.RelationFile(t, primary, "cold_pkey")
	r.Query(t, primary, "INSERT INTO cold VALUES (0)")
	clustertest.Must(t, os.Remove(file))
	r.MustFail(t, primary, []string{"doctor", "--data"}, "the index public.cold_pkey")
	r.MustRun(t, primary, "recover", "data", "--yes", "--discard")
}

// The primary still has the pages in memory, but cannot serve as a replica after the switchover.
func (r *testRig) repairCatalog(t *testing.T, primary, replica string) {
	r.RelationFile(t, primary, "cold")
	file := strings.TrimSpace(r.MustRun(t, primary, "psql", "-XAtd", "postgres", "-c", "SELECT pg_relation_filepath('pg_proc')"))
	clustertest.Must(t, os.Remove(r.Host(primary).Path(clustertest.DataDir+"/"+file)))
	r.MustFail(t, replica, []string{"doctor", "--data"}, "pg_catalog.pg_proc")
	r.MustRun(t, replica, "recover", "data", "--yes", "--discard")
	r.requireLeader(t, replica)
}

func (r *testRig) findTruncationAlone(t *testing.T, primary, replica string) {
	r.RelationFile(t, replica, "cold")
	clustertest.Must(t, r.PowerOff(replica))
	clustertest.Must(t, os.Truncate(r.RelationFile(t, primary, "cold"), 10*8192))
	r.MustFail(t, primary, []string{"recover", "data", "--yes"}, "without a second copy", coldTable, "Start it, and repeat the command")
	clustertest.Must(t, r.PowerOn(t.Context(), replica))
	clustertest.AwaitTrue(t, "a replica in sync", func() bool { return r.ExitCode(t, primary, "switchover", "--dry-run") == 0 })
	r.MustRun(t, primary, "recover", "data", "--yes", "--discard")
}

// The steps are those of the runbook.
func (r *testRig) restoreDamagedTable(t *testing.T, primary, replica string) {
	var good api.BackupResult
	clustertest.Decode(t, r.MustRun(t, primary, "backup", "now", "--full", "--json"), &good)
	r.DamagePage(t, primary, "cold")
	r.DamagePage(t, replica, "cold")
	r.ExitCode(t, primary, "backup", "now", "--full")
	r.AwaitCondition(t, primary, api.CodeDataDamaged, replica)
	_, refusal := r.Pgha(timeoutCtx(t, waitTimeout), primary, "recover", "data", "--yes")
	if refusal == nil || !strings.Contains(refusal.Error(), "The last good backup is "+good.Backup.Label) {
		t.Fatalf("got %v, want the backup %s", refusal, good.Backup.Label)
	}
	t.Log(refusal)
	arguments := regexp.MustCompile(`restore --to .*`).FindString(refusal.Error())
	out, err := r.Host(primary).Run(timeoutCtx(t, 3*waitTimeout), "sh", "-c", bin+" "+arguments+" --yes")
	clustertest.Must(t, err)
	t.Log(out)
	schema := r.Query(t, primary, "SELECT schemaname FROM pg_tables WHERE tablename = 'cold' AND schemaname <> 'public'")
	r.Query(t, primary, "BEGIN; SET LOCAL session_replication_role = replica; TRUNCATE cold; "+
		"INSERT INTO cold OVERRIDING SYSTEM VALUE TABLE "+schema+".cold; COMMIT")
	r.Query(t, primary, "DROP SCHEMA "+schema+" CASCADE")
	r.MustRun(t, primary, "recover", "data", "--dry-run")
	r.MustRun(t, primary, "recover", "data", "--yes")
	r.MustRun(t, primary, "backup", "now", "--full")
}
