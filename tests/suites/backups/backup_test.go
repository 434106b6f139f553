//go:build full && extended

package backups

import (
	"os"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/check"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestBackupHealth checks that status and doctor report an unreachable repository and a failed restore check, and that backups
// continue after a pgha upgrade and after a node is reset and rejoins.
func TestBackupHealth(t *testing.T) {
	r := sharedRig(t)
	defer r.withBackups(t)()
	var s api.Status
	var primary, replica string
	r.Setup(t, func(t *testing.T) {
		s = r.AwaitHealthy(t)
		primary, replica = s.Leader, clustertest.OtherDataNode(s.Leader)
	})
	r.Step(t, "the store is out of reach", func(t *testing.T, w *testbed.Writer) {
		r.AwaitNoFindings(t, "witness")
		repoDir := strings.TrimPrefix(s.Backups.Store, "file://")
		clustertest.Must(t, os.Chmod(repoDir, 0))
		r.AwaitFinding(t, "witness", "backup-store", doctor.Warning, "the user postgres is not permitted", "chown -h postgres: "+repoDir)
		clustertest.Must(t, os.Chmod(repoDir, 0o700))
		r.AwaitNoFindings(t, "witness") // if a scan failed meanwhile, its retry takes two minutes
		r.RequireNoClientErrors(t, w)
	})
	r.Step(t, "a restore check has failed", func(t *testing.T, w *testbed.Writer) {
		etcd, key := r.EtcdClient(t, primary), cluster.NewStore(nil, s.ClusterID).Prefix()+check.Key
		failed := api.RestoreCheck{Node: replica, Started: time.Now().UTC(), Problem: "the table orders is damaged"}
		_, err := etcd.Put(timeoutCtx(t, waitTimeout), key, toJSON(t, failed))
		clustertest.Must(t, err)
		for _, node := range []string{"witness", "n1"} { // each node reads it in its own reconcile pass
			r.AwaitStatus(t, node, "DEGRADED", func(s api.Status) bool {
				return s.Health == api.Degraded && s.Conditions.Has(api.CodeRestoreCheckFailed)
			})
		}
		r.MustFail(t, "n1", []string{"status", "--verbose"}, "last restore check", "FAILED (pgha backup check)")
		r.MustFail(t, "n1", []string{"backup", "check"}, "the table orders is damaged")
		r.AwaitFinding(t, "n1", "restore-check", doctor.Warning, "the table orders is damaged", "pgha backup check")
		_, err = etcd.Delete(timeoutCtx(t, waitTimeout), key)
		clustertest.Must(t, err)
		r.AwaitHealthy(t)
		r.RequireNoClientErrors(t, w)
	})
	r.Step(t, "pgha restarts", func(t *testing.T, w *testbed.Writer) {
		r.MustRun(t, primary, "upgrade", "--restart")
		r.AwaitHealthy(t)
		r.MustRun(t, primary, "backup", "now")
		r.RequireNoClientErrors(t, w)
	})
	r.Step(t, "a node joins", func(t *testing.T, w *testbed.Writer) {
		r.MustRun(t, replica, "reset", "--yes")
		r.MustJoin(t, replica, r.JoinToken(t, primary, "token", "create", "--json"))
		r.AwaitHealthy(t)
		r.AwaitNoFindings(t, replica)
		r.MustRun(t, primary, "switchover", "--yes")
		r.AwaitHealthy(t)
		t.Logf("%s", r.MustRun(t, replica, "backup", "now"))
		r.AwaitCommit(t, w)
	})
}
