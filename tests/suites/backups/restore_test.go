//go:build full

package backups

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// TestRestoreToSideInstance recovers a dropped table from a side instance while clients write.
func TestRestoreToSideInstance(t *testing.T) {
	r := sharedRig(t)
	r.MustFail(t, "n1", []string{"restore", "--to", "latest", "--beside"}, "backups are off")
	r.MustFail(t, "n1", []string{"psql", "--beside"}, "pgha restore --to TIME --beside")
	defer r.withBackups(t)()
	var primary, replica, target string
	r.Setup(t, func(t *testing.T) {
		primary = r.AwaitHealthy(t).Leader
		replica = clustertest.OtherDataNode(primary)
		r.Query(t, "n1", "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id")
		target = r.RestoreTarget(t, "n1")
		r.Query(t, "n1", "DROP TABLE orders")
	})
	r.Step(t, "a dropped table is recovered", func(t *testing.T, w *testbed.Writer) {
		r.MustFail(t, "n1", []string{"restore", "--to", "11:30", "--beside"}, "11:30 is ambiguous", "add a zone")
		r.MustFail(t, "n1", []string{"restore", "--to", "2020-01-01 00:00Z", "--beside"}, "the oldest time is")
		r.MustFail(t, "witness", []string{"restore", "--to", target, "--beside"}, "run it on n1 or n2")
		if out := r.MustRun(t, "n1", "restore", "--to", target, "--beside", "--dry-run"); !strings.Contains(out, "on "+replica) ||
			!strings.Contains(out, "Nothing was changed") {
			t.Errorf("the dry run says: %s", out)
		}
		output, err := r.Host(primary).Command(timeoutCtx(t, waitTimeout), bin, "restore", "--to", target, "--beside").CombinedOutput()
		clustertest.Must(t, err)
		t.Logf("%s", output)
		var b api.Beside
		clustertest.Decode(t, r.MustRun(t, primary, "restore", "--to", target, "--beside", "--json"), &b)
		if b.Node != replica || b.Newest.IsZero() {
			t.Errorf("the past is told as %+v", b)
		}
		r.CheckData(t, safety.WrongRestoredData, replica, "SELECT count(*) FROM orders", "1000", "--beside")
		r.MustFail(t, replica, []string{"psql", "--beside", "-d", testbed.AppDatabase, "-c", "DELETE FROM orders"}, "read-only")
		r.CheckData(t, safety.WrongRestoredData, primary, "SELECT count(*) FROM orders", "1000", "--beside")
		r.MustFail(t, "n1", []string{"restore", "--to", "latest", "--beside"},
			replica+" already has a temporary instance as of", "pgha restore drop")
		clustertest.Decode(t, r.MustRun(t, "n1", "restore", "--to", target, "--beside", "--json"), &b) // already running

		dump := filepath.Join(t.TempDir(), "orders.sql") // the lab's hosts share it
		_, err = r.Host(replica).Run(timeoutCtx(t, waitTimeout), "/usr/bin/pg_dump", "-h", b.SocketDir,
			"-U", "postgres", "-t", "orders", "-f", dump, testbed.AppDatabase)
		clustertest.Must(t, err)
		r.MustRun(t, "n1", "psql", "-d", testbed.AppDatabase, "-Xqf", dump)
		r.CheckData(t, safety.WrongRestoredData, "n1", "SELECT count(*) FROM orders", "1000")

		r.MustRun(t, "n1", "restore", "drop")
		r.MustRun(t, "n2", "restore", "drop") // idempotent
		r.checkNoSideInstance(t, replica)
		r.MustFail(t, replica, []string{"psql", "--beside"}, "there is no temporary instance")
		r.RequireNoClientErrors(t, w)
	})
	r.Step(t, "a daemon dies with it", func(t *testing.T, w *testbed.Writer) {
		r.MustRun(t, "n1", "restore", "--to", target, "--beside")
		clustertest.Must(t, r.Kill(replica))
		clustertest.Must(t, r.Run(timeoutCtx(t, waitTimeout), replica))
		clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "the next daemon to end what is beside",
			func() error { return r.verifySideFilesRemoved(replica) }))
		r.RequireNoClientErrors(t, w)
	})
	r.Step(t, "the restore check", func(t *testing.T, w *testbed.Writer) {
		if out := r.MustRun(t, "n1", "backup", "check"); !strings.Contains(out, "no restore check yet") {
			t.Errorf("before the first check: %s", out)
		}
		var result, stored api.RestoreCheck
		clustertest.Decode(t, r.MustRun(t, "n1", "backup", "check", "--now", "--json"), &result)
		clustertest.Decode(t, r.MustRun(t, "witness", "backup", "check", "--json"), &stored)
		if result.Problem != "" || result.Node != replica || result.Size == 0 ||
			result.Duration <= 0 || result.Started.Sub(result.Newest) > time.Minute {
			t.Errorf("the check: %+v", result)
		}
		if a, b := toJSON(t, result), toJSON(t, stored); a != b {
			t.Errorf("the check was %s, and is kept as %s", a, b)
		}
		r.AwaitStatus(t, "witness", "the check in status", func(s api.Status) bool {
			return s.Backups.Check != nil && toJSON(t, s.Backups.Check) == toJSON(t, stored)
		})
		t.Logf("%s", r.MustRun(t, "n1", "backup"))
		r.checkNoSideInstance(t, replica)
		r.RequireNoClientErrors(t, w)
	})
}

func toJSON(t *testing.T, v any) string {
	t.Helper()
	data, err := json.Marshal(v)
	clustertest.Must(t, err)
	return string(data)
}

func (r *testRig) checkNoSideInstance(t *testing.T, name string) {
	t.Helper()
	if err := r.verifySideFilesRemoved(name); err != nil {
		t.Error(err)
	}
}

// verifySideFilesRemoved returns an error if files of a side instance or restore check remain on the host.
func (r *testRig) verifySideFilesRemoved(name string) error {
	for _, pattern := range []string{clustertest.DataDir + ".*", "/run/pgha/beside", "/run/pgha/check"} {
		leftover, err := filepath.Glob(r.Host(name).Path(pattern))
		if err != nil {
			return err
		}
		if len(leftover) > 0 {
			return fmt.Errorf("%v is left on %s", leftover, name)
		}
	}
	return nil
}
