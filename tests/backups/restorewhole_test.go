//go:build full

package backups

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
	"pgha/tests/safety"
)

// TestRestoreWhole puts the whole cluster back in time, under writes: to before a table
// was dropped, over the data; once more beside it, with a power cut on the way; and back again.
// The table is in a table space. In the end it loses a host on the way for good.
func TestRestoreWhole(t *testing.T) {
	r := three(t)
	sql := func(query string) string {
		t.Helper()
		return r.Query(t, "n1", query)
	}
	const space = "/var/lib/pgha/fast"
	for _, host := range []string{"n1", "n2"} {
		_, err := r.Host(host).Run(within(t, wait), "install", "--directory", "--owner=postgres", "--mode=700", space)
		clustertest.Must(t, err)
	}
	sql("CREATE TABLESPACE fast LOCATION '" + space + "'")
	defer r.BacksUp(t)()
	now := func() time.Time {
		t.Helper()
		at, err := time.Parse("2006-01-02 15:04:05.999999-07", r.RestoreTarget(t, "n1"))
		clustertest.Must(t, err)
		return at
	}
	r.Refused(t, "n1", []string{"restore", "undo", "--yes"}, "there is no restore to take back")
	r.Refused(t, "n1", []string{"restore", "--to", "latest"}, "run it with --yes")
	w, err := r.StartWriter(t.Context(), r.NextID(), "n1", "n2")
	clustertest.Must(t, err)
	t.Cleanup(func() { w.Stop() })

	r.GoesOn(t, w)
	sql("CREATE TABLE invoices TABLESPACE fast AS SELECT generate_series(1, 1000) AS id")
	r.GoesOn(t, w)
	before := now()
	r.GoesOn(t, w)
	sql("DROP TABLE invoices")
	r.GoesOn(t, w)
	to := before.Format("2006-01-02 15:04:05.999999-07")
	if out := r.Do(t, "n2", "restore", "--to", to, "--dry-run"); !strings.Contains(out, "is taken back") || !strings.Contains(out, "Nothing was changed") {
		t.Errorf("the dry run says: %s", out)
	}
	primary := r.Healthy(t).Leader
	out, err := r.Host(clustertest.Other(primary)).Command(within(t, wait), bin, "restore", "--to", to, "--yes", "--discard").CombinedOutput()
	t.Logf("%s", out)
	clustertest.Must(t, err)
	r.CheckData(t, safety.WrongRestoredData, "n1", "SELECT count(*) FROM invoices", "1000")
	r.Fixture.Check(t, safety.WrongRestoredData, "n1")
	served := time.Now()
	r.GoesOn(t, w)
	r.was(t, w, span{to: before})

	r.restoreLatest(t, w, served)

	// Once more, to a restore point of the new history. On the way the primary's host loses
	// its power, and the other daemon is killed.
	var point api.Point
	clustertest.Decode(t, r.Do(t, "n2", "backup", "point", "release 7", "--json"), &point)
	r.Refused(t, "n1", []string{"backup", "point", "release 7"}, "already", "choose another name")
	r.GoesOn(t, w)
	sql("DELETE FROM invoices")
	again := []string{"restore", "--to", "point:release 7", "--yes"}
	primary = r.Healthy(t).Leader
	cut := r.Host(primary).Command(within(t, wait), bin, again...)
	clustertest.Must(t, cut.Start())
	r.Await(t, "witness", "the restore", func(s api.Status) bool { return s.Restoring != nil && !s.Restoring.Serves })
	stopped := time.Now()
	clustertest.Must(t, r.PowerOff(primary))
	clustertest.Must(t, r.Kill(clustertest.Other(primary)))
	clustertest.Must(t, r.Run(within(t, wait), clustertest.Other(primary)))
	clustertest.Must(t, r.PowerOn(within(t, wait), primary))
	if err := cut.Wait(); err == nil {
		t.Error("the command that was cut off says that all went well")
	}
	s := r.Await(t, "n1", "how to go on with the restore that was cut off", func(s api.Status) bool {
		return s.Restoring != nil && strings.Contains(strings.Join(s.ToDo, " "), `pgha restore --to "point:release 7"`)
	})
	if s.Leader != "" {
		t.Errorf("%s leads while it is under way: %s", s.Leader, s.Verdict)
	}
	clustertest.Must(t, testbed.Until(within(t, wait), "the end of the killed daemon's lock", func() error {
		out, err := r.Host("n1").Command(within(t, wait), bin, "restore", "--to", to, "--yes").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "has not ended: go on with pgha restore --to \"point:release 7\", or go back with pgha restore undo") {
			return fmt.Errorf("another restore meanwhile: %w: %s", err, out)
		}
		return nil
	}))
	t.Logf("%s", r.Do(t, "n2", again...))
	r.CheckData(t, safety.WrongRestoredData, "n1", "SELECT count(*) FROM invoices", "1000")
	r.was(t, w, span{to: before}, span{served, point.At})

	// The node that has the former data is copied anew, and keeps it: also in the table space.
	former := r.Healthy(t).Leader
	r.Do(t, former, "switchover")
	r.Do(t, former, "reinit", "--yes", "--discard", former)
	r.Healthy(t)

	// And back to before that, which status offers.
	if s := r.Await(t, "witness", "the way back", func(s api.Status) bool { return s.Undo != nil }); s.Undo.To != "point:release 7" {
		t.Errorf("the way back is shown as %+v", s.Undo)
	}
	r.Do(t, "n1", "restore", "undo", "--yes")
	r.Do(t, "n2", "restore", "undo", "--yes") // can be repeated
	undone := time.Now()
	r.GoesOn(t, w)
	r.CheckData(t, safety.WrongRestoredData, "n1", "SELECT count(*) FROM invoices", "0")
	r.was(t, w, span{to: before}, span{served, stopped})
	w.Stop()
	r.Fixture.Check(t, safety.WrongRestoredData, "n1")
	sql("DROP TABLE invoices")
	sql("DROP TABLESPACE fast")
	r.Await(t, "n1", "a full backup of the new history", func(s api.Status) bool {
		return s.Backups != nil && s.Backups.LastFull != nil && s.Backups.LastFull.Started.After(undone)
	})
	r.hostOfRestoreLost(t)
	for _, host := range []string{"n1", "n2"} {
		aside, err := filepath.Glob(r.Host(host).Path("/var/lib/pgha/postgres/15/data.*"))
		clustertest.Must(t, err)
		t.Logf("%s has %q", host, aside)
		for _, dir := range append(aside, r.Host(host).Path(space)) {
			clustertest.Must(t, os.RemoveAll(dir))
		}
	}
}

// restoreLatest checks that the cluster serves during the copy, and that those writes are kept.
func (r *rig) restoreLatest(t *testing.T, w *testbed.Writer, since time.Time) {
	t.Helper()
	started := r.Query(t, "n1", "SELECT pg_postmaster_start_time()")
	r.Refused(t, "n1", []string{"restore", "--to", "point:absent", "--yes"}, "there is no restore point")
	if got := r.Query(t, "n1", "SELECT pg_postmaster_start_time()"); got != started {
		t.Errorf("a restore that failed during its copy restarted PostgreSQL at %s", got)
	}
	if out := r.Do(t, "n1", "restore", "--to", "latest", "--dry-run"); !strings.Contains(out, "during the copy are kept") {
		t.Errorf("the plan says: %s", out)
	}
	r.Do(t, "n1", "restore", "--to", "latest", "--yes")
	r.GoesOn(t, w)
	r.was(t, w, span{since, time.Now()})
}

// hostOfRestoreLost loses the primary's host for good while its data is overwritten. The replica
// has the former data.
func (r *rig) hostOfRestoreLost(t *testing.T) {
	t.Helper()
	lost := r.Healthy(t).Leader
	left := clustertest.Other(lost)
	r.Do(t, left, "psql", "-d", testbed.AppDatabase, "-Xqc", "CREATE TABLE kept AS SELECT 1 AS id")
	restore := r.Host(left).Command(within(t, wait), bin, "restore", "--to", "latest", "--yes", "--discard")
	out, err := restore.StderrPipe()
	clustertest.Must(t, err)
	clustertest.Must(t, restore.Start())
	said, begun := bufio.NewScanner(out), false
	for said.Scan() {
		t.Log(said.Text())
		if !begun && strings.Contains(said.Text(), "making the present data into the state of") {
			begun = true
			clustertest.Must(t, r.PowerOff(lost))
		}
	}
	if err := restore.Wait(); err == nil || !begun {
		t.Fatalf("the restore has ended without %s: %v", lost, err)
	}
	remove := "pgha member remove " + lost + " --allow-even"
	r.Await(t, left, "what to do", func(s api.Status) bool {
		return s.Conditions.On(lost).Has(api.CodeMemberUnreachable) &&
			strings.Contains(strings.Join(s.ToDo, " "), remove+", then pgha restore undo")
	})
	r.Refused(t, left, []string{"member", "replace", lost}, remove)
	r.Do(t, left, "member", "remove", lost, "--allow-even", "--yes")
	t.Logf("%s", r.Do(t, left, "restore", "undo", "--yes"))
	r.CheckData(t, safety.WrongRestoredData, left, "SELECT id FROM kept", "1")
	r.Query(t, left, "DROP TABLE kept")

	clustertest.Must(t, r.PowerOn(within(t, wait), lost))
	r.KnowsRemoved(t, lost, "by root@"+left)
	r.Do(t, lost, "reset", "--yes")
	r.Joins(t, lost, r.Token(t, left, "token", "create", "--json"))
	r.Healthy(t)
}

// span is a time in which clients have written.
type span struct{ from, to time.Time }

// was checks that the database has all that was acknowledged in some spans.
func (r *rig) was(t *testing.T, w *testbed.Writer, spans ...span) {
	t.Helper()
	w.WaitLateAttempts()
	var kept []testbed.Write
	for _, x := range w.Writes() {
		if x.Err == nil && slices.ContainsFunc(spans, func(s span) bool { return x.Sent.After(s.from) && x.At.Before(s.to) }) {
			kept = append(kept, x)
		}
	}
	lost, err := r.LostCommits(within(t, wait), "n1", kept)
	clustertest.Must(t, err)
	t.Logf("%d commits were to be there, %d are not", len(kept), len(lost))
	if len(kept) == 0 {
		t.Error("no commit was acknowledged in these spans")
	}
	if len(lost) > 0 {
		safety.WrongRestoredData.Errorf(t, "%d of %d acknowledged commits are lost", len(lost), len(kept))
	}
}
