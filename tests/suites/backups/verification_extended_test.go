//go:build full && extended

package backups

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/tests/kit/clustertest"
)

func TestVerificationCoverage(t *testing.T) {
	r := sharedRig(t)
	r.damageStep(t, "a file that is short after a power cut", r.findDamageAfterBoot)
	r.damageStep(t, "a table that is short on all nodes", r.findSharedTruncation)
	r.damageStep(t, "a database that refuses logins", r.repairFilenodeMap)
}

func (r *testRig) findDamageAfterBoot(t *testing.T, primary, replica string) {
	file := r.RelationFile(t, replica, "cold")
	clustertest.Must(t, os.Truncate(file, 3*8192))
	f, err := os.Open(file)
	clustertest.Must(t, err)
	clustertest.Must(t, f.Sync())
	clustertest.Must(t, f.Close())
	clustertest.Must(t, r.PowerOff(replica))
	clustertest.Must(t, r.PowerOn(t.Context(), replica))
	r.AwaitHealthy(t)
	isFound := func() bool {
		return dataOf(r.AwaitStatus(t, primary, "a status", func(api.Status) bool { return true }), replica).IsDamaged()
	}
	if !poll.Holds(t.Context(), 2*time.Second, 5*time.Minute, isFound) {
		t.Fatal("no comparison has followed the boot")
	}
	r.MustFail(t, primary, []string{"status"}, replica+" has damaged data", coldTable)
	r.MustRun(t, primary, "recover", "data", "--yes", "--discard")
}

func (r *testRig) findSharedTruncation(t *testing.T, primary, replica string) {
	r.Query(t, primary, "CREATE TABLE short AS TABLE cold; ALTER TABLE short ADD PRIMARY KEY (id)")
	r.Query(t, primary, "VACUUM (FREEZE, ANALYZE) short")
	for _, host := range []string{primary, replica} {
		clustertest.Must(t, os.Truncate(r.RelationFile(t, host, "short"), 3*8192))
	}
	r.MustFail(t, replica, []string{"doctor", "--data"}, primary+": DAMAGED", replica+": DAMAGED", "public.short", "Not checked")
	r.Query(t, primary, "DROP TABLE short")
	t.Log(r.MustRun(t, primary, "doctor", "--data"))
}

func (r *testRig) repairFilenodeMap(t *testing.T, primary, replica string) {
	file := filepath.Join(filepath.Dir(r.RelationFile(t, primary, "cold")), "pg_filenode.map")
	data, err := os.ReadFile(file)
	clustertest.Must(t, err)
	data[100]++
	clustertest.Must(t, os.WriteFile(file, data, 0o600))
	r.MustFail(t, primary, []string{"doctor", "--data"}, primary+": DAMAGED", replica+": no damage", "pg_filenode.map in the database app")
	t.Log(r.MustRun(t, primary, "recover", "data", "--yes", "--discard"))
	r.requireLeader(t, replica)
}
