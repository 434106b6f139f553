//go:build full && extended

package notify

import (
	"fmt"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
)

// noiseSQL writes 80 MB of WAL that does not compress.
const noiseSQL = `SELECT count(pg_logical_emit_message(true, 'noise', noise)) FROM (SELECT string_agg(sha512(int4send(g)), '') AS noise
	FROM generate_series(1, 65536) g) block, generate_series(1, 20)`

// withSmallDisks creates a cluster with disks of 2 GB and a webhook.
func withSmallDisks(t *testing.T) *notifyCluster {
	t.Helper()
	c := clustertest.NewEmpty(t, bin)
	for _, name := range []string{"n1", "n2", "witness"} {
		_, err := c.Lab.AddHost(t.Context(), name, lab.HostOptions{TmpfsBytes: 2 << 30})
		clustertest.Must(t, err)
	}
	clustertest.Must(t, c.Bootstrap(clustertest.Within(t, 2*clustertest.Timeout), "--profile", "wide"))
	c.AwaitHealthy(t)
	clustertest.Must(t, c.CreateApp(t.Context(), "n1"))
	r := withReceiver(t, c)
	r.MustRun(t, "n1", r.addArgs(t, "webhook", "webhook", "--no-test")...)
	return r
}

// TestDiskPressure fills the disks of a cluster with local backups step by step, and expects the least harmful response to each step.
func TestDiskPressure(t *testing.T) {
	r := withSmallDisks(t)
	r.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime())
	r.Query(t, "n1", "CREATE TABLE steps (n int)")
	r.MustRun(t, "n1", "backup", "now", "--full")
	backups := r.MustRun(t, "n1", "backup", "list")

	t.Log("temporary files are about to fill the disk")
	r.fillDisk(t, "n1", 84)
	_, err := r.Session(t, "n1", 5432).Exec(clustertest.Within(t, clustertest.Timeout),
		"WITH big AS MATERIALIZED (SELECT repeat('x', 2000) || g FROM generate_series(1, 95000) g) SELECT pg_sleep(count(*)) FROM big")
	if err == nil || !strings.Contains(err.Error(), "57014") {
		t.Fatalf("the query ended with %v, want a cancellation", err)
	}
	r.awaitMessage(t, "webhook", "EMERGENCY", "cancelled the query")
	t.Log(r.AwaitCondition(t, "witness", api.CodeDiskFilling, "n1").ToDo)

	t.Log("only the replica's disk has room")
	r.fillDisk(t, "n1", 93)
	r.awaitEvent(t, "that of n1 is nearly full")
	r.insertAndRestore(t, 1)
	if now := r.MustRun(t, "n1", "backup", "list"); now != backups {
		t.Errorf("backups that free almost nothing were deleted:\n%s", now)
	}
	r.fillDisk(t, "n1", 50)
	r.awaitEvent(t, "n1 holds backups again")

	t.Log("no disk has room")
	r.Query(t, "n1", noiseSQL)
	r.MustRun(t, "n1", "backup", "now", "--full")
	newest := r.AwaitHealthy(t).Backups.LastFull
	r.fillDisk(t, "n2", 94)
	r.awaitMessage(t, "webhook", "EMERGENCY: n2", "backups were deleted")
	r.fillDisk(t, "n2", 94)
	r.fillDisk(t, "n1", 93)
	r.awaitMessage(t, "webhook", "EMERGENCY: n1", "backups were deleted")
	if before, _, _ := strings.Cut(r.MustRun(t, "n1", "events"), "WAL is discarded"); strings.Count(before, "backups were deleted") != 2 {
		t.Errorf("WAL was discarded while old backups could be deleted:\n%s", before)
	}
	r.AwaitStatus(t, "witness", "a shorter window", func(s api.Status) bool {
		return s.Backups.LastFull != nil && !s.Backups.From.Before(s.Backups.LastFull.Ended)
	})
	r.fillDisk(t, "n1", 93)
	r.awaitMessage(t, "webhook", "EMERGENCY", "WAL is discarded")
	r.AwaitCondition(t, "witness", api.CodeArchivingSuspended)

	t.Log("the pressure ends")
	r.fillDisk(t, "n1", 78)
	r.fillDisk(t, "n2", 50)
	r.AwaitStatus(t, "witness", "a new window", func(s api.Status) bool {
		return !s.Backups.Paused && s.Backups.Since.After(newest.Ended) && s.Backups.LastFull != nil
	})
	r.AwaitRestorable(t, "n1")
	r.insertAndRestore(t, 2)

	r.fillDisk(t, "n1", 96)
	r.awaitMessage(t, "webhook", "EMERGENCY", "switching over to n2")
}

// fillDisk resizes a file so that this share of the host's disk is used.
func (r *notifyCluster) fillDisk(t *testing.T, host string, percent int) {
	t.Helper()
	_, err := r.Host(host).Run(t.Context(), "sh", "-ec", fmt.Sprintf(`cd /var/lib/pgha; touch ballast
		set -- $(df -B1 --output=size,avail . | tail -1) $(stat -c %%s ballast)
		size=$(($3 + $2 - $1 / 100 * %d)); truncate -s $size ballast; fallocate -l $size ballast`, 100-percent))
	clustertest.Must(t, err)
}

func (r *notifyCluster) awaitEvent(t *testing.T, text string) {
	t.Helper()
	clustertest.AwaitTrue(t, text, func() bool { return strings.Contains(r.MustRun(t, "n1", "events"), text) })
}

// insertAndRestore adds the nth row, and restores the time after it.
func (r *notifyCluster) insertAndRestore(t *testing.T, n int) {
	t.Helper()
	r.Query(t, "n1", fmt.Sprintf("INSERT INTO steps VALUES (%d)", n))
	var side struct{ Node string }
	clustertest.Decode(t, r.MustRun(t, "n2", "restore", "--to", r.RestoreTarget(t, "n1"), "--beside", "--json"), &side)
	r.CheckData(t, safety.WrongRestoredData, side.Node, "SELECT count(*) FROM steps", fmt.Sprint(n), "--beside")
	r.MustRun(t, "n2", "restore", "drop")
}
