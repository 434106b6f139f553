//go:build full && extended

package lifetime

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

const wrongData = safety.WrongRestoredData

// target is an argument for --to, with the states that are correct results.
type target struct {
	to   string
	want []state
}

func (r *run) timeTarget(at time.Time) target {
	at = r.avoidWrongClock(at)
	return target{formatTimestamp(at), r.model.statesAt(at)}
}

func (r *run) target(t *testing.T, s step) target {
	switch s.to {
	case toPoint:
		return r.restorePoints[s.targetStep]
	case toTime:
		// No backup expires during a run, so every earlier step must stay restorable.
		at := interpolate(r.stepStarts[s.targetStep], r.stepStarts[s.targetStep+1], s.fraction)
		r.logf(t, "  the target is on branch %d", r.model.branchAt(at))
		return r.timeTarget(at)
	}
	return target{"latest", []state{{r.model.currentBranch(), time.Now(), endOfTime}}}
}

// createRestorePoint creates a restore point. When it returns, the repository has all earlier commits.
func (r *run) createRestorePoint(t *testing.T, host, name string) target {
	before := time.Now()
	r.pgha(t, host, "backup", "point", name)
	return target{"point:" + name, []state{{r.model.currentBranch(), before, time.Now()}}}
}

func checkRestored(t *testing.T, m *model, got rows, goal target) {
	t.Helper()
	if err := m.check(got, goal.want); err != nil {
		wrongData.Fatalf(t, "restore to %s: %v", goal.to, err)
	}
}

func (r *run) restoreSideInstance(t *testing.T, host string, goal target) {
	r.checkSideInstance(t, host, r.pgha(t, host, "restore", "--beside", "--to", goal.to, "--json"), goal)
}

// checkSideInstance checks and drops the copy that a restore has described in its output.
func (r *run) checkSideInstance(t *testing.T, host, output string, goal target) {
	var b api.Beside
	clustertest.Decode(t, output, &b)
	got, v := r.readState(t, wrongData, b.Node, "--beside")
	r.logf(t, "    %d rows on %s from backup %s", len(got), b.Node, b.Backup)
	checkRestored(t, r.model, got, goal)
	v.fixture.Check(t, wrongData, b.Node, "--beside")
	r.MustRun(t, host, "restore", "drop")
}

func (r *run) restoreCluster(t *testing.T, s step) {
	start := time.Now()
	if s.action == restoreUndo {
		r.pgha(t, s.host, "restore", "undo", "--yes", fmt.Sprint("--discard=", s.undoDiscards))
		r.checkNewBranch(t, start, target{"the state before the last restore", finalState(r.model.currentBranch() - 1)})
		return
	}
	goal := r.target(t, s)
	if s.to == toLatest {
		goal.want = finalState(r.model.currentBranch()) // includes the commits made during the copy
	}
	r.pgha(t, s.host, "restore", "--to", goal.to, "--yes", fmt.Sprint("--discard=", s.action == restoreDiscard))
	r.checkNewBranch(t, start, goal)
}

// checkNewBranch checks a restore of the cluster that began at start, and adds it to the model.
func (r *run) checkNewBranch(t *testing.T, start time.Time, goal target) {
	r.startWrites(t)
	got, v := r.readState(t, wrongData, "n1")
	// The writer's commits before the start of the restored server belong to the previous branch.
	micros, err := strconv.ParseInt(r.Query(t, "n1",
		"SELECT (extract(epoch FROM min(server_start)) * 1e6)::bigint FROM t WHERE server_start > '"+formatTimestamp(start)+"'"), 10, 64)
	if err != nil {
		wrongData.Fatalf(t, "restore to %s: no row was written by a restarted server: %v", goal.to, err)
	}
	restored := r.model.fork(time.UnixMicro(micros), got)
	r.logf(t, "    branch %d starts at %s with %d rows", r.model.currentBranch(), formatTimestamp(time.UnixMicro(micros)), len(restored))
	checkRestored(t, r.model, restored, goal)
	r.version = v
}

// restoreTable restores the fixture's partitioned table or the writer's table. Both still exist, so pgha creates a copy.
func (r *run) restoreTable(t *testing.T, s step) {
	const tables = " FROM pg_class WHERE relkind IN ('r', 'p') AND NOT relispartition"
	table, database, read := "t", testbed.AppDatabase, r.Read
	if s.fixtureTable {
		table, database, read = `"sales ""north\east""".orders`, r.Fixture.Database(), r.Fixture.Read
	}
	// pgha refuses to overwrite the copy of an earlier restore to the same second.
	read(t, wrongData, s.host, `DO $$ DECLARE s name; BEGIN
		FOR s IN SELECT nspname FROM pg_namespace WHERE nspname ~ '^restored_' LOOP EXECUTE format('DROP SCHEMA %I CASCADE', s); END LOOP;
		END $$`)
	goal, before := r.target(t, s), read(t, wrongData, s.host, "SELECT array_agg(oid)"+tables)
	r.pgha(t, s.host, "restore", "--table", table, "-d", database, "--to", goal.to, "--yes")
	created := read(t, wrongData, s.host, "SELECT oid::regclass"+tables+" AND oid <> ALL ('"+before+"')")
	if created == "" {
		wrongData.Fatalf(t, "the restore of %s created no table", table)
	}
	var got rows
	if s.fixtureTable {
		got = r.readOrders(t, wrongData, s.host, created).changes
	} else {
		got = r.readIDs(t, wrongData, s.host, created)
	}
	checkRestored(t, r.model.filter(func(id int64) bool { return isFixtureChange(id) == s.fixtureTable }), got, goal)
}

// runRestoreCheck can verify only the report, because pgha deletes the restored copy.
func (r *run) runRestoreCheck(t *testing.T, s step) {
	_, restorableUntil := r.restorableRange(t, s.host)
	var check api.RestoreCheck
	clustertest.Decode(t, r.pgha(t, s.host, "backup", "check", "--now", "--json"), &check)
	stale := check.Newest.Before(restorableUntil) || r.model.branchAt(check.Newest) != r.model.currentBranch()
	if check.Problem != "" || check.FilesOnly != "" || stale {
		t.Fatalf("the restore check did not reach the current state: %+v", check)
	}
}

// archivedTarget is target for pgha init, which cannot ask the primary to archive its WAL.
// It also returns the time up to which the repository must have all commits.
func (r *run) archivedTarget(t *testing.T, s step) (target, time.Time) {
	if s.to == toLatest {
		_, archived := r.restorableRange(t, s.host)
		return target{"latest", []state{{r.model.currentBranch(), archived, endOfTime}}}, archived
	}
	archived := time.Now()
	r.createRestorePoint(t, s.host, fmt.Sprint("archive ", len(r.stepStarts)))
	return r.target(t, s), archived
}

func (r *run) initFromKey(t *testing.T, host string, args ...string) testbed.InitResult {
	r.logf(t, "  %s: pgha init --restore-file %q", host, args)
	result, err := r.Restore(clustertest.Within(t, 2*clustertest.Timeout), host, r.keyFile, args...)
	clustertest.Must(t, err)
	return result
}

func (r *run) restoreStagingCopy(t *testing.T, s step) {
	const host = "copy"
	if r.Host(host) == nil {
		clustertest.Must(t, r.AddHosts(clustertest.Within(t, clustertest.Timeout), host))
	} else {
		r.reinstall(t, host)
	}
	goal, _ := r.archivedTarget(t, s)
	r.initFromKey(t, host, "--as", "staging", "--to", goal.to)
	got, _ := r.readState(t, wrongData, host) // no Fixture.Check: the copy's jobs and subscriptions are disabled
	checkRestored(t, r.model, got, goal)
	// If the copy's WAL reached the repository, a later restore would lack these rows.
	r.Query(t, host, "DELETE FROM t")
	r.Query(t, host, "SELECT pg_switch_wal()")
	r.powerOff(t, host)
}

// recoverFromTotalLoss takes two minutes, in which pgha init watches the repository for a surviving primary.
// Backdating the files would end the wait, but pgha also uses their times to choose a timeline.
func (r *run) recoverFromTotalLoss(t *testing.T, s step) {
	goal, archived := r.archivedTarget(t, s)
	r.stopWrites()
	r.powerOff(t, allHosts...)
	r.model.recordLoss(archived)
	r.reinstall(t, allHosts...)
	start := time.Now()
	tokens := r.initFromKey(t, s.host, "--to", goal.to)
	r.MustJoin(t, clustertest.OtherDataNode(s.host), tokens.Data.Token)
	r.MustJoin(t, "witness", tokens.Witness.Token, "--witness")
	r.checkNewBranch(t, start, goal)
}
