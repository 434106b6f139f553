//go:build full && extended

package backups

import (
	"context"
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

// TestRestoreAcrossRepositoryChange restores a time after a change of the repository, and before the end of its first backup.
func TestRestoreAcrossRepositoryChange(t *testing.T) {
	r := sharedRig(t)
	for name, former := range map[string][]string{"local": nil, "off-site": {"file://" + clustertest.RepositoryDir(t)}} {
		t.Run(name, func(t *testing.T) {
			r.MustRun(t, "n1", append([]string{"backup", "on", "--yes", "--at", clustertest.DistantBackupTime()}, former...)...)
			r.AwaitRestorable(t, "n1")
			r.Query(t, "n1", "CREATE TABLE ticks (at timestamptz)")
			ticking, stop := context.WithCancel(t.Context())
			defer stop()
			ticker := r.Host("n1").Command(ticking, bin, "psql", "-c",
				"DO $$ BEGIN LOOP INSERT INTO ticks VALUES (clock_timestamp()); COMMIT; PERFORM pg_sleep(0.1); END LOOP; END $$")
			clustertest.Must(t, ticker.Start())
			defer r.EnableBackups(t)()
			at := r.AwaitHealthy(t).Backups.LastFull.Ended.Format(time.RFC3339) // truncated, and so too early for that backup
			r.Query(t, "n1", "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE query LIKE 'DO %ticks%'")
			_ = ticker.Wait() // it was terminated
			r.MustRun(t, "n1", "backup", "point", "after "+name)

			// The last row before the target may have been committed after it.
			before := r.Query(t, "n1", "SELECT count(*) FROM ticks WHERE at < '"+at+"'")
			var side api.Beside
			clustertest.Decode(t, r.MustRun(t, "n1", "restore", "--to", at, "--beside", "--json"), &side)
			r.CheckData(t, safety.WrongRestoredData, side.Node, "SELECT "+before+" - count(*) IN (0, 1) FROM ticks", "t", "--beside")
			r.Fixture.Check(t, safety.WrongRestoredData, side.Node, "--beside")
			r.MustRun(t, "n1", "restore", "drop")
			r.Query(t, "n1", "DROP TABLE ticks")
		})
	}
}
