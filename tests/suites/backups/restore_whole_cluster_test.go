//go:build full

package backups

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// TestRestoreWholeCluster runs point-in-time recovery of the cluster under write load, with a table in a tablespace:
//  1. Restore to before the table was dropped, overwriting the data.
//  2. Restore again, keeping the old data, with a power cut midway.
//  3. Undo that restore.
//  4. Lose a host permanently during a restore.
func TestRestoreWholeCluster(t *testing.T) {
	r := sharedRig(t)
	sql := func(query string) string {
		t.Helper()
		return r.Query(t, "n1", query)
	}
	const tablespaceDir = "/var/lib/pgha/fast"
	for _, host := range []string{"n1", "n2"} {
		_, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), "install", "--directory", "--owner=postgres", "--mode=700", tablespaceDir)
		clustertest.Must(t, err)
	}
	sql("CREATE TABLESPACE fast LOCATION '" + tablespaceDir + "'")
	defer r.EnableBackups(t)()
	now := func() time.Time {
		t.Helper()
		at, err := time.Parse("2006-01-02 15:04:05.999999-07", r.RestoreTarget(t, "n1"))
		clustertest.Must(t, err)
		return at
	}
	r.MustFail(t, "n1", []string{"restore", "undo", "--yes"}, "there is no restore to undo")
	r.MustFail(t, "n1", []string{"restore", "--to", "latest"}, "run it with --yes")
	w, err := r.StartWriter(t.Context(), r.NextID(), "n1", "n2")
	clustertest.Must(t, err)
	t.Cleanup(func() { w.Stop() })

	r.AwaitCommit(t, w)
	sql("CREATE TABLE invoices TABLESPACE fast AS SELECT generate_series(1, 1000) AS id")
	r.AwaitCommit(t, w)
	before := now()
	r.AwaitCommit(t, w)
	sql("DROP TABLE invoices")
	r.AwaitCommit(t, w)
	to := before.Format("2006-01-02 15:04:05.999999-07")
	if out := r.MustRun(t, "n2", "restore", "--to", to, "--dry-run"); !strings.Contains(out, "is discarded") ||
		!strings.Contains(out, "Nothing was changed") {
		t.Errorf("the dry run says: %s", out)
	}
	primary := r.AwaitHealthy(t).Leader
	out, err := r.Host(clustertest.OtherDataNode(primary)).Command(timeoutCtx(t, waitTimeout),
		bin, "restore", "--to", to, "--yes", "--discard").CombinedOutput()
	t.Logf("%s", out)
	clustertest.Must(t, err)
	r.CheckData(t, safety.WrongRestoredData, "n1", "SELECT count(*) FROM invoices", "1000")
	r.Fixture.Check(t, safety.WrongRestoredData, "n1")
	resumedAt := time.Now()
	r.AwaitCommit(t, w)
	r.checkCommitsPresent(t, w, timeRange{to: before})

	r.checkRestoreToLatest(t, w, resumedAt)

	// Restore to a restore point on the new timeline. Midway, power off the primary and kill the other daemon.
	var point api.Point
	clustertest.Decode(t, r.MustRun(t, "n2", "backup", "point", "release 7", "--json"), &point)
	r.MustFail(t, "n1", []string{"backup", "point", "release 7"}, "already", "choose another name")
	r.AwaitCommit(t, w)
	sql("DELETE FROM invoices")
	restoreArgs := []string{"restore", "--to", "point:release 7", "--yes"}
	primary = r.AwaitHealthy(t).Leader
	interrupted := r.Host(primary).Command(timeoutCtx(t, waitTimeout), bin, restoreArgs...)
	startUntilStep(t, interrupted, "the outage begins") // polling the status can miss so short an outage
	stoppedAt := time.Now()
	clustertest.Must(t, r.PowerOff(primary))
	clustertest.Must(t, r.Kill(clustertest.OtherDataNode(primary)))
	clustertest.Must(t, r.Run(timeoutCtx(t, waitTimeout), clustertest.OtherDataNode(primary)))
	clustertest.Must(t, r.PowerOn(timeoutCtx(t, waitTimeout), primary))
	if err := interrupted.Wait(); err == nil {
		t.Error("the command that was cut off says that all went well")
	}
	s := r.AwaitStatus(t, "n1", "how to go on with the restore that was cut off", func(s api.Status) bool {
		return s.Restoring != nil && strings.Contains(strings.Join(s.ToDo, " "), `pgha restore --to "point:release 7"`)
	})
	if s.Leader != "" {
		t.Errorf("%s leads while it is under way: %s", s.Leader, s.Verdict)
	}
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "the end of the killed daemon's lock", func() error {
		out, err := r.Host("n1").Command(timeoutCtx(t, waitTimeout), bin, "restore", "--to", to, "--yes").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "has not finished: resume with pgha restore --to \"point:release 7\", or cancel with pgha restore undo") {
			return fmt.Errorf("another restore meanwhile: %w: %s", err, out)
		}
		return nil
	}))
	t.Logf("%s", r.MustRun(t, "n2", restoreArgs...))
	r.CheckData(t, safety.WrongRestoredData, "n1", "SELECT count(*) FROM invoices", "1000")
	r.checkCommitsPresent(t, w, timeRange{to: before}, timeRange{resumedAt, point.At})

	// Reinitializing the node that holds the pre-restore data must preserve that data, including its tablespace.
	former := r.AwaitHealthy(t).Leader
	r.MustRun(t, former, "switchover")
	r.MustRun(t, former, "reinit", "--yes", "--discard", former)
	r.AwaitHealthy(t)

	// Undo the restore, as status offers.
	if s := r.AwaitStatus(t, "witness", "the way back", func(s api.Status) bool { return s.Undo != nil }); s.Undo.To != "point:release 7" {
		t.Errorf("the way back is shown as %+v", s.Undo)
	}
	r.MustRun(t, "n1", "restore", "undo", "--yes")
	r.MustRun(t, "n2", "restore", "undo", "--yes") // idempotent
	r.AwaitCommit(t, w)
	r.CheckData(t, safety.WrongRestoredData, "n1", "SELECT count(*) FROM invoices", "0")
	r.checkCommitsPresent(t, w, timeRange{to: before}, timeRange{resumedAt, stoppedAt})
	w.Stop()
	r.Fixture.Check(t, safety.WrongRestoredData, "n1")
	sql("DROP TABLE invoices")
	sql("DROP TABLESPACE fast")
	r.AwaitStatus(t, "n1", "a full backup of the new history", func(s api.Status) bool {
		primary := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == s.Leader })
		hasFull := s.Backups != nil && s.Backups.LastFull != nil
		return hasFull && primary >= 0 && int(s.Backups.LastFull.Timeline) == s.Members[primary].Timeline
	})
	r.checkHostLossDuringRestore(t)
	for _, host := range []string{"n1", "n2"} {
		aside, err := filepath.Glob(r.Host(host).Path(clustertest.DataDir + ".*"))
		clustertest.Must(t, err)
		t.Logf("%s has %q", host, aside)
		for _, dir := range append(aside, r.Host(host).Path(tablespaceDir)) {
			clustertest.Must(t, os.RemoveAll(dir))
		}
	}
}

// checkRestoreToLatest checks that the cluster accepts writes during the copy and keeps them.
func (r *testRig) checkRestoreToLatest(t *testing.T, w *testbed.Writer, since time.Time) {
	t.Helper()
	started := r.Query(t, "n1", "SELECT pg_postmaster_start_time()")
	r.MustFail(t, "n1", []string{"restore", "--to", "point:absent", "--yes"}, "there is no restore point")
	if got := r.Query(t, "n1", "SELECT pg_postmaster_start_time()"); got != started {
		t.Errorf("a restore that failed during its copy restarted PostgreSQL at %s", got)
	}
	if out := r.MustRun(t, "n1", "restore", "--to", "latest", "--dry-run"); !strings.Contains(out, "during the copy are kept") {
		t.Errorf("the plan says: %s", out)
	}
	r.MustRun(t, "n1", "restore", "--to", "latest", "--yes")
	r.AwaitCommit(t, w)
	r.checkCommitsPresent(t, w, timeRange{since, time.Now()})
}

// startUntilStep starts a command, and returns when it has reported a step.
func startUntilStep(t *testing.T, cmd *exec.Cmd, step string) {
	t.Helper()
	out, err := cmd.StderrPipe()
	clustertest.Must(t, err)
	clustertest.Must(t, cmd.Start())
	for scanner := bufio.NewScanner(out); scanner.Scan(); {
		t.Log(scanner.Text())
		if strings.Contains(scanner.Text(), step) {
			return
		}
	}
	t.Fatalf("the command has ended without the step %q: %v", step, cmd.Wait())
}

// checkHostLossDuringRestore permanently loses the primary's host while its data is being overwritten. The replica still has the
// pre-restore data.
func (r *testRig) checkHostLossDuringRestore(t *testing.T) {
	t.Helper()
	lost := r.AwaitHealthy(t).Leader
	survivor := clustertest.OtherDataNode(lost)
	r.MustRun(t, survivor, "psql", "-d", testbed.AppDatabase, "-Xqc", "CREATE TABLE kept AS SELECT 1 AS id")
	restore := r.Host(survivor).Command(timeoutCtx(t, waitTimeout), bin, "restore", "--to", "latest", "--yes", "--discard")
	startUntilStep(t, restore, "overwriting the current data with the state of")
	clustertest.Must(t, r.PowerOff(lost))
	if err := restore.Wait(); err == nil {
		t.Fatalf("the restore has succeeded without %s", lost)
	}
	remove := "pgha member remove " + lost + " --allow-even"
	r.AwaitStatus(t, survivor, "what to do", func(s api.Status) bool {
		return s.Conditions.On(lost).Has(api.CodeMemberUnreachable) &&
			strings.Contains(strings.Join(s.ToDo, " "), remove+", then pgha restore undo")
	})
	r.MustFail(t, survivor, []string{"member", "replace", lost}, remove)
	r.MustRun(t, survivor, "member", "remove", lost, "--allow-even", "--yes")
	t.Logf("%s", r.MustRun(t, survivor, "restore", "undo", "--yes"))
	r.CheckData(t, safety.WrongRestoredData, survivor, "SELECT id FROM kept", "1")
	r.Query(t, survivor, "DROP TABLE kept")

	clustertest.Must(t, r.PowerOn(timeoutCtx(t, waitTimeout), lost))
	r.AwaitRemoved(t, lost, "by root@"+survivor)
	r.MustRun(t, lost, "reset", "--yes")
	r.MustJoin(t, lost, r.JoinToken(t, survivor, "token", "create", "--json"))
	r.AwaitHealthy(t)
}

type timeRange struct{ from, to time.Time }

// checkCommitsPresent checks that the database has every write that was sent and acknowledged within one of the ranges.
func (r *testRig) checkCommitsPresent(t *testing.T, w *testbed.Writer, ranges ...timeRange) {
	t.Helper()
	w.WaitLateAttempts()
	var want []testbed.Write
	for _, x := range w.Writes() {
		if x.Err == nil && slices.ContainsFunc(ranges, func(s timeRange) bool { return x.Sent.After(s.from) && x.At.Before(s.to) }) {
			want = append(want, x)
		}
	}
	lost, err := r.LostCommits(timeoutCtx(t, waitTimeout), "n1", want)
	clustertest.Must(t, err)
	t.Logf("%d commits were to be there, %d are not", len(want), len(lost))
	if len(want) == 0 {
		t.Error("no commit was acknowledged in these spans")
	}
	if len(lost) > 0 {
		safety.WrongRestoredData.Errorf(t, "%d of %d acknowledged commits are lost", len(lost), len(want))
	}
}
