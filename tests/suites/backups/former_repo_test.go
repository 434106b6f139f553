//go:build full && extended

package backups

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// TestRestoreFromFormerRepository restores a dropped table after backup off, and again after a change of the repository.
func TestRestoreFromFormerRepository(t *testing.T) {
	r := sharedRig(t)
	off := r.EnableBackups(t)
	r.Query(t, "n1", "CREATE TABLE receipts AS SELECT generate_series(1, 100) AS id")
	target := r.RestoreTarget(t, "n1")
	// The end of a former repository is known only to the second.
	later := time.Now().Add(time.Second)
	r.AwaitStatus(t, "n1", "the next second", func(api.Status) bool { return time.Now().After(later) })
	r.Query(t, "n1", "DROP TABLE receipts")
	r.MustRun(t, "n1", "backup", "point", "receipts dropped") // waits until the WAL is archived
	restore := func() {
		t.Helper()
		var side api.Beside
		clustertest.Decode(t, r.MustRun(t, "n1", "restore", "--to", target, "--beside", "--json"), &side)
		r.CheckData(t, safety.WrongRestoredData, side.Node, "SELECT count(*) FROM receipts", "100", "--beside")
		r.MustRun(t, "n1", "restore", "drop")
	}
	off()
	r.AwaitStatus(t, "n2", "backups to be off", func(s api.Status) bool { return !s.Backups.On })
	restore()
	r.MustFail(t, "n1", []string{"restore", "--to", "latest", "--beside"}, "backups are off")
	defer r.EnableBackups(t)()
	restore()
	if out := r.MustRun(t, "n1", "restore", "find", "receipts"); !strings.Contains(out, "public.receipts") {
		t.Errorf("restore find does not read the former repository: %s", out)
	}
}
