//go:build full && extended

package notify

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// TestCopiesUnderPressure fills the disks while copies and backups run. The oldest backup is worth deleting, and has the only good state.
func TestCopiesUnderPressure(t *testing.T) {
	r := withSmallDisks(t)
	r.Query(t, "n1", "CREATE TABLE big WITH (fillfactor = 10) AS SELECT generate_series(1, 200000) AS n")
	r.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime())
	r.MustRun(t, "n1", "backup", "point", "before")
	r.Query(t, "n1", "DELETE FROM big WHERE n = 1")
	r.Query(t, "n1", noiseSQL)
	r.MustRun(t, "n1", "backup", "now", "--full")
	backups := r.MustRun(t, "n1", "backup", "list")
	requireBackups := func() {
		t.Helper()
		if now := r.MustRun(t, "n1", "backup", "list"); now != backups {
			t.Fatalf("the backups were:\n%s\nand are:\n%s", backups, now)
		}
	}
	restore := []string{"restore", "--yes", "--to", "point:before"}
	preview := slices.Concat(restore, []string{"--beside"})

	t.Log("a copy would make the disk low")
	r.fillDisk(t, "n1", 83)
	r.fillDisk(t, "n2", 83)
	r.MustFail(t, "n1", preview, "free up more than")
	r.MustFail(t, "n1", restore, "--discard")
	r.fillDisk(t, "n1", 60)
	r.fillDisk(t, "n2", 60)

	t.Log("a preview goes before a backup")
	r.MustRun(t, "n1", preview...)
	r.awaitClaim(t, "n2", true)
	r.fillDisk(t, "n2", 93)
	r.awaitMessage(t, "webhook", "EMERGENCY", "the temporary instance as of point:before on n2 was given up")
	r.awaitClaim(t, "n2", false)
	requireBackups()

	t.Log("so does the copy of a restore that has not begun")
	r.fillDisk(t, "n2", 60)
	r.requireGivenUp(t, "restore", "--yes", "--to", "latest")
	r.fillDisk(t, "n1", 60)
	requireBackups()

	t.Log("a preview reads the other node's repository")
	r.fillDisk(t, "n2", 93)
	r.awaitMessage(t, "webhook", "EMERGENCY: n2", "backups were deleted")
	r.fillDisk(t, "n2", 60)
	r.MustRun(t, "n1", preview...)
	r.CheckData(t, safety.WrongRestoredData, "n2", "SELECT count(*) FROM big", "200000", "--beside")

	t.Log("that preview and a running backup both end before the old backup is deleted")
	r.awaitBothRepositories(t)
	r.requireGivenUp(t, "backup", "now", "--full")
	r.awaitMessage(t, "webhook", "EMERGENCY: n1", "backups were deleted")
	events := r.MustRun(t, "n1", "events")
	before := events[:strings.LastIndex(events, "backups were deleted")]
	if !strings.Contains(before, "on n2 was given up, because the disk of n1") || strings.Contains(events, "WAL is discarded") {
		t.Errorf("the order of the responses is wrong:\n%s", events)
	}

	t.Log("--discard needs no room for a copy")
	r.fillDisk(t, "n1", 83)
	r.fillDisk(t, "n2", 60)
	r.MustRun(t, "n1", "restore", "--yes", "--to", "latest", "--discard")
	r.CheckData(t, safety.WrongRestoredData, "n1", "SELECT count(*) FROM big", "199999")
}

// awaitClaim waits until a node has a claim on disk space, or has none.
func (r *notifyCluster) awaitClaim(t *testing.T, host string, want bool) {
	t.Helper()
	r.AwaitStatus(t, "witness", fmt.Sprintf("a claim on %s: %v", host, want), func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool {
			return m.Name == host && m.Reachable && slices.ContainsFunc(m.Claims, func(c api.Claim) bool { return c.Bytes > 0 }) == want
		})
	})
}

// requireGivenUp holds a command at its checkpoint on the primary n1, and fills that node's disk. The command must fail with the cause.
func (r *notifyCluster) requireGivenUp(t *testing.T, args ...string) {
	t.Helper()
	pid, err := strconv.Atoi(r.Query(t, "n1", "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"))
	clustertest.Must(t, err)
	clustertest.Must(t, r.Host("n1").Kill(pid, syscall.SIGSTOP))
	var out strings.Builder
	cmd := r.Host("n1").Command(clustertest.Within(t, 2*clustertest.Timeout), bin, args...)
	cmd.Stdout, cmd.Stderr = &out, &out
	clustertest.Must(t, cmd.Start())
	r.awaitClaim(t, "n1", true)
	clustertest.AwaitTrue(t, "the request for a checkpoint", func() bool {
		return r.Query(t, "n1", "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'CheckpointStart'") != "0"
	})
	r.fillDisk(t, "n1", 93)
	r.awaitClaim(t, "n1", false)
	clustertest.Must(t, r.Host("n1").Kill(pid, syscall.SIGCONT))
	if err := cmd.Wait(); err == nil || !strings.Contains(out.String(), "was given up, because the disk of n1 is nearly full") {
		t.Fatalf("pgha %v ended with %v:\n%s", args, err, out.String())
	}
	t.Log(out.String())
}

// awaitBothRepositories waits until WAL bypasses no repository. A lack of room counts for a while after its end.
func (r *notifyCluster) awaitBothRepositories(t *testing.T) {
	t.Helper()
	clustertest.AwaitTrue(t, "a backup on both nodes", func() bool {
		out, err := r.Host("n1").Command(clustertest.Within(t, clustertest.Timeout), bin, "backup", "now").CombinedOutput()
		return err == nil && !strings.Contains(string(out), "takes no backup")
	})
}
