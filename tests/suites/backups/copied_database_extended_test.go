//go:build full && extended

package backups

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/pgserver"
)

const createModel = `CREATE DATABASE churn_model;
\connect churn_model
CREATE TABLE items (id int PRIMARY KEY); INSERT INTO items SELECT generate_series(1, 1000); VACUUM FREEZE items;
`

// copyDatabase returns a statement that copies a database file by file.
func copyDatabase(template, name string) string {
	statement := "CREATE DATABASE " + name + " TEMPLATE " + template
	if pgserver.Installed().Major >= 15 {
		statement += " STRATEGY FILE_COPY"
	}
	return statement + ";"
}

// copyAndEmptyModel leaves 1,000 rows in churn_shop. A replay onto the later files of its template leaves none.
func copyAndEmptyModel() string {
	return copyDatabase("churn_model", "churn_shop") + `
\connect churn_model
DELETE FROM items; VACUUM items; CHECKPOINT;
`
}

// TestCopiedDatabase copies a database at each moment at which PostgreSQL's replay of that copy is wrong.
func TestCopiedDatabase(t *testing.T) {
	r := sharedRig(t)
	defer r.withBackups(t)()
	scenario := func(name string, run func(t *testing.T, primary, replica string)) {
		r.Scenario(t, name, func(t *testing.T) {
			primary := r.AwaitHealthy(t).Leader
			r.runScript(t, primary, createModel)
			r.RelationFile(t, clustertest.OtherDataNode(primary), "pg_class") // both nodes have a checkpoint
			run(t, primary, clustertest.OtherDataNode(primary))
			r.runScript(t, "n1", "DROP DATABASE churn_shop WITH (FORCE); DROP DATABASE churn_model WITH (FORCE);")
		})
	}
	scenario("during a reinit", r.copyDuringReinit)
	scenario("during a rewind", r.copyDuringRewind)
	scenario("before a power cut", r.copyBeforeCrash)
	scenario("before the crash of a process", r.copyBeforeProcessCrash)
	scenario("while the replica is off", r.copyWithoutReplica)
	scenario("during a backup", r.copyDuringBackup)
	scenario("during an unchecked backup", r.copyDuringUncheckedBackup)
}

func (r *testRig) copyDuringReinit(t *testing.T, primary, replica string) {
	copiesFiles := opens("pg_basebackup", "/base/")
	var firstPID atomic.Int64
	firstCopy := r.holdAt(t, replica, func(p lab.Proc, file string) bool {
		return copiesFiles(p, file) && firstPID.CompareAndSwap(0, int64(p.PID))
	})
	output, err := os.Create(filepath.Join(t.TempDir(), "output"))
	clustertest.Must(t, err)
	defer output.Close()
	reinit := r.Host(primary).Command(timeoutCtx(t, 2*waitTimeout), bin, "reinit", "--yes", "--discard", replica)
	reinit.Stdout, reinit.Stderr = output, output
	clustertest.Must(t, reinit.Start())
	clustertest.AwaitTrue(t, "the copy to begin", firstCopy.Reached)
	r.runScript(t, primary, copyAndEmptyModel())
	// The reason shows until the next copy ends, which for so little data may be before the command looks.
	secondCopy := r.holdAt(t, replica, func(p lab.Proc, file string) bool {
		return copiesFiles(p, file) && int64(p.PID) != firstPID.Load()
	})
	clustertest.Must(t, firstCopy.Release())
	clustertest.AwaitTrue(t, "the command to name the reason for the second copy", func() bool {
		text, err := os.ReadFile(output.Name())
		return err == nil && secondCopy.Reached() && strings.Contains(string(text), "a database was copied or moved")
	})
	clustertest.Must(t, secondCopy.Release())
	clustertest.Must(t, reinit.Wait())
	r.requireEqualNodes(t)
}

func (r *testRig) copyDuringRewind(t *testing.T, primary, replica string) {
	clustertest.Must(t, r.PowerOff(primary))
	r.awaitFailover(t, replica)
	clustertest.Must(t, r.PowerOn(t.Context(), primary))
	breakpoint := r.holdAt(t, primary, opens("bin/pg_rewind", "/global/pg_control")) // it follows the crash recovery and all checks
	clustertest.AwaitTrue(t, "the rewind to begin", breakpoint.Reached)
	r.runScript(t, replica, copyAndEmptyModel())
	clustertest.Must(t, breakpoint.Release())
	r.requireEqualNodes(t)
	if events := r.MustRun(t, primary, "events"); !strings.Contains(events, "an unfinished pg_rewind") {
		t.Errorf("the rewound data was not replaced:\n%s", events)
	}
}

func (r *testRig) copyBeforeCrash(t *testing.T, primary, replica string) {
	// The restartpoint never completes. It opens this file early, while it has no lock that the replay needs.
	breakpoint := r.holdAt(t, replica, opens("checkpointer", "/replorigin_checkpoint"))
	r.runScript(t, primary, copyAndEmptyModel())
	clustertest.AwaitTrue(t, "the restartpoint to begin", breakpoint.Reached)
	r.awaitReplay(t, primary, replica)
	clustertest.Must(t, r.Host(replica).Sync())
	clustertest.Must(t, r.PowerOff(primary, replica))
	clustertest.Must(t, r.PowerOn(t.Context(), replica))
	r.AwaitStatus(t, replica, "the refusal to start", func(s api.Status) bool {
		return s.Leader == "" && strings.Contains(fmt.Sprint(s.Conditions), "a database was copied or moved")
	})
	if _, err := os.Stat(r.Host(replica).Path(clustertest.DataDir + "/base")); err != nil {
		t.Errorf("the data has not stayed in place without a primary: %v", err)
	}
	clustertest.Must(t, r.PowerOn(t.Context(), primary))
	r.requireEqualNodes(t)
	r.removeKeptData(t, replica)
}

func (r *testRig) copyBeforeProcessCrash(t *testing.T, primary, replica string) {
	before := r.Query(t, primary, "SELECT pg_current_wal_lsn()")
	r.runScript(t, primary, copyAndEmptyModel())
	r.crashProcessAfterRestartpoint(t, replica, before)
}

// The replica replays the copy at its start, before its daemon has seen the list of databases without it.
func (r *testRig) copyWithoutReplica(t *testing.T, primary, replica string) {
	clustertest.Must(t, r.PowerOff(replica))
	r.runScript(t, primary, "CREATE TABLE alone (); DROP TABLE alone; CHECKPOINT;") // waits until commits need no replica
	before := r.Query(t, primary, "SELECT pg_current_wal_lsn()")
	r.runScript(t, primary, copyAndEmptyModel())
	clustertest.Must(t, r.PowerOn(t.Context(), replica))
	r.AwaitHealthy(t)
	r.crashProcessAfterRestartpoint(t, replica, before)
}

// PostgreSQL recovers from the crash of a process by itself, from its last restartpoint. That must be past the position before.
func (r *testRig) crashProcessAfterRestartpoint(t *testing.T, replica, before string) {
	clustertest.AwaitTrue(t, "a restartpoint", func() bool {
		return r.Query(t, replica, "SELECT redo_lsn > '"+before+"' FROM pg_control_checkpoint()", "--node", replica) == "t"
	})
	if _, err := r.psql(t, replica, "COPY (SELECT) TO PROGRAM 'kill -KILL $PPID'", "--node", replica); err == nil {
		t.Fatal("the session has not crashed")
	}
	clustertest.AwaitTrue(t, "the recovery", func() bool {
		_, err := r.psql(t, replica, "SELECT", "--node", replica)
		return err == nil
	})
	r.requireEqualNodes(t)
}

func (r *testRig) copyDuringBackup(t *testing.T, _, _ string) {
	backup := r.overlapBackup(t, copyAndEmptyModel(), true)
	if !strings.Contains(backup.Suspect, "a database was copied or moved") {
		t.Errorf("the backup is not suspect: %+v", backup)
	}
	r.requireEqualRestore(t)
	r.AwaitStatus(t, "n1", "a new full backup", func(s api.Status) bool {
		return s.Backups.LastFull.Label > backup.Label && !s.Backups.LastFull.IsSuspect()
	})
}

// The backups of pgha 0.6.0 were not checked, and neither is one whose daemon dies just after it.
func (r *testRig) copyDuringUncheckedBackup(t *testing.T, primary, _ string) {
	_, err := r.backUp(t, false)
	clustertest.Must(t, err)
	breakpoint := r.holdAt(t, primary, opens("backup:local", "/base/"))
	ended := make(chan error, 1)
	go func() {
		_, err := r.Host(primary).Run(timeoutCtx(t, waitTimeout), "runuser", "-u", "postgres", "--", "pgbackrest",
			"--config="+config.DefaultPaths().BackupConf(), "--stanza="+pgbackrest.Stanza, "--type=full", "--no-expire-auto", "backup")
		ended <- err
	}()
	clustertest.AwaitTrue(t, "the backup to begin", breakpoint.Reached)
	r.runScript(t, primary, copyAndEmptyModel())
	clustertest.Must(t, breakpoint.Release())
	clustertest.Must(t, <-ended)
	r.runScript(t, primary, copyDatabase("churn_shop", "churn_heir"))
	warning := r.requireEqualRestore(t).Warning
	for _, want := range []string{
		`database "churn_shop" was copied or moved during the backup`, `database "churn_heir" may stem from one that was copied`,
	} {
		if !strings.Contains(warning, want) {
			t.Errorf("the restore does not say that the %s: %s", want, warning)
		}
	}
	r.runScript(t, primary, "DROP DATABASE churn_heir WITH (FORCE);")
}
