//go:build full && extended

package backups

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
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
	r.damageStep(t, "maps on both nodes", r.repairMaps)
	r.damageStep(t, "an index while commits wait", r.repairInStrictMode)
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
	// The daily comparison of the files may report the truncation before the verification has ended.
	s := r.AwaitStatus(t, "witness", "the verification to find the damage on "+primary, func(s api.Status) bool {
		return clustertest.HasCondition(s, api.CodeDataDamaged, primary) && time.Since(dataOf(s, replica).Verified) < 24*time.Hour
	})
	if skipped := dataOf(s, replica); skipped.Skipped != 1 || skipped.IsDamaged() {
		t.Errorf("the pages that a backup has just read were read again: %+v", skipped)
	}
	r.MustFail(t, "witness", []string{"status", "--verbose"}, "the index public.cold_pkey", "(checksums by a backup)")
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

func (r *testRig) repairMaps(t *testing.T, primary, replica string) {
	const vacuums = "SELECT pg_stat_get_vacuum_count('cold'::regclass)"
	vacuumed := r.Query(t, primary, vacuums)
	for _, file := range []string{r.RelationFile(t, primary, "cold"), r.RelationFile(t, replica, "cold")} {
		var table syscall.Stat_t
		clustertest.Must(t, syscall.Stat(file, &table))
		for name, pages := range map[string]int{file + "_fsm": 3, file + "_vm": 1} { // a replica may have no such file yet
			clustertest.Must(t, os.WriteFile(name, bytes.Repeat([]byte{0xff}, pages*8192), 0o600))
			clustertest.Must(t, os.Chown(name, int(table.Uid), int(table.Gid)))
		}
	}
	r.MustFail(t, primary, []string{"doctor", "--data"}, primary+": DAMAGED", replica+": DAMAGED")
	const start = "SELECT pg_postmaster_start_time()"
	started := r.Query(t, replica, start, "--node", replica)
	t.Log(r.MustRun(t, primary, "recover", "data", "--yes"))
	r.requireLeader(t, primary)
	if r.Query(t, replica, start, "--node", replica) != started {
		t.Error("the replica was restarted")
	}
	if r.Query(t, primary, vacuums) == vacuumed {
		t.Error("no VACUUM has filled the maps")
	}
}

func (r *testRig) repairInStrictMode(t *testing.T, primary, replica string) {
	r.MustRun(t, primary, "config", "set", "--yes", "strict=on")
	r.DamagePage(t, primary, "cold_pkey")
	r.MustFail(t, primary, []string{"doctor", "--data"}, "the index public.cold_pkey")
	clustertest.Must(t, r.PowerOff(replica))
	clustertest.AwaitTrue(t, "the refusal to wait", func() bool {
		_, err := r.Pgha(timeoutCtx(t, waitTimeout), primary, "recover", "data", "--dry-run")
		return err != nil && strings.Contains(err.Error(), "pgha config set strict=off")
	})
	r.MustRun(t, primary, "config", "set", "--yes", "strict=off")
	r.MustRun(t, primary, "recover", "data", "--yes")
	clustertest.Must(t, r.PowerOn(t.Context(), replica))
}

// The steps are those of the runbook.
func (r *testRig) restoreDamagedTable(t *testing.T, primary, replica string) {
	var good api.BackupResult
	clustertest.Decode(t, r.MustRun(t, primary, "backup", "now", "--full", "--json"), &good)
	r.DamagePage(t, primary, "cold")
	r.DamagePage(t, replica, "cold")
	r.ExitCode(t, primary, "backup", "now", "--full")
	r.AwaitCondition(t, primary, api.CodeDataDamaged, replica)
	book := r.openRunbook(t, primary)
	if !strings.Contains(book.advice, "The last good backup is "+good.Backup.Label) {
		t.Fatalf("want the backup %s", good.Backup.Label)
	}
	book.restore(t, "LATEST")
	book.sql(t, runbookBlock(t, "TRUNCATE"))
	book.sql(t, "DROP SCHEMA LATEST CASCADE")
	r.MustRun(t, primary, "recover", "data", "--dry-run")
	r.MustRun(t, primary, "recover", "data", "--yes")
	r.MustRun(t, primary, "backup", "now", "--full")
}
