//go:build full

package backups

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

const (
	// coldRows reads the table itself, and coldKeys its index.
	coldRows   = "SELECT count(*) FROM cold WHERE body = md5(id::text)"
	coldKeys   = "SET enable_seqscan = off; SELECT count(*) FROM cold WHERE id > 0"
	coldCount  = "20000"
	coldInsert = "INSERT INTO cold SELECT i, md5(i::text) FROM generate_series(1, " + coldCount + ") i"
	coldTable  = "the table public.cold in the database app"
)

// damageStep runs a scenario under writes, with a table that no client uses. Afterwards each node must have all of its rows.
func (r *testRig) damageStep(t *testing.T, name string, run func(t *testing.T, primary, replica string)) {
	r.Step(t, name, func(t *testing.T, _ *testbed.Writer) {
		r.Query(t, "n1", "CREATE TABLE cold (id int PRIMARY KEY, body text) WITH (autovacuum_enabled = off); "+coldInsert)
		r.Query(t, "n1", "VACUUM (FREEZE, ANALYZE) cold")
		primary := r.AwaitHealthy(t).Leader
		run(t, primary, clustertest.OtherDataNode(primary))
		r.AwaitHealthy(t)
		for _, host := range []string{"n1", "n2"} {
			r.RelationFile(t, host, "cold") // waits for the replay
			r.CheckData(t, safety.LostCommits, host, coldRows, coldCount, "--node", host)
			r.CheckData(t, safety.LostCommits, host, coldKeys, coldCount, "--node", host)
			r.requireCorrectChecksums(t, host)
		}
		r.Query(t, "n1", "DROP TABLE cold")
	})
}

// requireCorrectChecksums has PostgreSQL read a node's files: a query may get a page from memory instead.
func (r *testRig) requireCorrectChecksums(t *testing.T, host string) {
	t.Helper()
	_, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), "pg_basebackup", "--target=blackhole", "--wal-method=none", "--no-manifest",
		"--checkpoint=fast", "--host=/run/pgha/postgres", "--port=5442", "--username="+patroni.ReplicationUser)
	clustertest.Must(t, err)
}

func (r *testRig) requireLeader(t *testing.T, want string) {
	t.Helper()
	if got := r.AwaitHealthy(t).Leader; got != want {
		t.Errorf("the primary is %s, want %s", got, want)
	}
}

func TestDamagedData(t *testing.T) {
	r := sharedRig(t)
	defer r.withBackups(t)()
	r.damageStep(t, "a truncated table on the replica", r.repairReplica)
	r.damageStep(t, "a table on the primary", r.repairPrimary)
	r.damageStep(t, "a failover to a damaged node", r.failOverToDamage)
}

func (r *testRig) repairReplica(t *testing.T, primary, replica string) {
	clustertest.Must(t, os.Truncate(r.RelationFile(t, replica, "cold"), 3*8192))
	r.MustFail(t, primary, []string{"doctor", "--data"}, primary+": no damage", replica+": DAMAGED", coldTable, "starting with page 3")
	r.MustFail(t, primary, []string{"status"}, replica+" has damaged data", coldTable, "pgha recover data")
	r.MustFail(t, primary, []string{"switchover", "--yes"}, "its data is damaged", coldTable)
	var backup api.BackupResult
	clustertest.Decode(t, r.MustRun(t, primary, "backup", "now", "--json"), &backup)
	if backup.Node != primary {
		t.Errorf("the backup was taken on %q", backup.Node)
	}
	t.Log(r.MustRun(t, primary, "recover", "data", "--yes", "--discard"))
	r.requireLeader(t, primary)
}

func (r *testRig) repairPrimary(t *testing.T, primary, replica string) {
	r.DamagePage(t, primary, "cold")
	r.MustFail(t, replica, []string{"reinit", "--yes", "--discard", replica}, coldTable, "only intact copy")
	if code := r.ExitCode(t, primary, "doctor", "--data"); code != 2 {
		t.Errorf("doctor --data exits with %d", code)
	}
	t.Log(r.MustRun(t, primary, "recover", "data", "--dry-run"))
	r.MustRun(t, primary, "recover", "data", "--yes")
	r.requireLeader(t, replica)
	r.removeKeptData(t, primary)
}

// removeKeptData requires that a host's former data was moved aside.
func (r *testRig) removeKeptData(t *testing.T, host string) {
	t.Helper()
	aside, err := filepath.Glob(r.Host(host).Path(clustertest.DataDir + ".aside-*"))
	if err != nil || len(aside) == 0 {
		t.Fatalf("the former data was not kept: %v", err)
	}
	clustertest.Must(t, os.RemoveAll(aside[len(aside)-1]))
}

// failOverAndKeep cuts the power of the primary, which must not follow the damaged node when it returns.
func (r *testRig) failOverAndKeep(t *testing.T, primary, damaged string) {
	t.Helper()
	clustertest.Must(t, r.PowerOff(primary))
	r.AwaitStatus(t, damaged, "a failover", func(s api.Status) bool { return s.Leader == damaged })
	clustertest.Must(t, r.PowerOn(t.Context(), primary))
	r.AwaitStatus(t, damaged, "the refusal to rewind", func(s api.Status) bool {
		return strings.Contains(strings.Join(s.ToDo, "\n"), "its data is kept")
	})
}

// A rewind would cut the former primary's table to the size of the damaged one.
func (r *testRig) failOverToDamage(t *testing.T, primary, replica string) {
	file := clustertest.DataDir + "/" + r.Query(t, primary, "SELECT pg_relation_filepath('cold')")
	clustertest.Must(t, os.Truncate(r.RelationFile(t, replica, "cold"), 2*8192))
	r.MustFail(t, primary, []string{"doctor", "--data"}, coldTable)
	intact, err := os.ReadFile(r.Host(primary).Path(file))
	clustertest.Must(t, err)
	r.failOverAndKeep(t, primary, replica)
	if kept, err := os.ReadFile(r.Host(primary).Path(file)); !bytes.Equal(kept, intact) {
		safety.LostCommits.Errorf(t, "the former primary's file has changed: %d of %d bytes, %v", len(kept), len(intact), err)
	}
	r.MustFail(t, replica, []string{"doctor", "--data"}, replica+": DAMAGED", primary+": not verified")
	r.Query(t, replica, "TRUNCATE cold; "+coldInsert)
	r.MustRun(t, replica, "recover", "data", "--yes")
	r.requireLeader(t, replica)
	r.MustRun(t, replica, "doctor", "--data")
	r.removeKeptData(t, primary)
}
