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

// TestRetentionUnderWrongClocks sets one clock ahead, then all of them, and then corrects them.
func TestRetentionUnderWrongClocks(t *testing.T) {
	const ahead = 20 * 24 * time.Hour
	c := clustertest.New(t, bin, "--profile", "wide")
	c.AwaitHealthy(t)
	c.EnableBackups(t)
	setClocks := func(offset time.Duration, hosts ...string) {
		for _, host := range hosts {
			clustertest.Must(t, c.Host(host).SetClock(offset))
		}
	}
	awaitBackup := func(what string, ok func(*api.Backups) bool) *api.Backups {
		return c.AwaitStatus(t, "n1", what, func(s api.Status) bool { return s.Backups.LastFull != nil && ok(s.Backups) }).Backups
	}
	first := c.AwaitHealthy(t).Backups.LastFull.Label
	c.MustRun(t, "n1", "backup", "now", "--full")

	setClocks(ahead, "n2")
	var third api.BackupResult
	clustertest.Decode(t, c.MustRun(t, "n1", "backup", "now", "--full", "--json"), &third)
	if list := c.MustRun(t, "n1", "backup", "list"); third.Node != "n1" || !strings.Contains(list, first) {
		t.Fatalf("with a fast clock on n2, %s took the backup and left:\n%s", third.Node, list)
	}
	setClocks(0, "n2")
	setClocks(ahead, "n1")
	c.MustFail(t, "n2", []string{"backup", "now"}, "the clock of n1 is wrong")

	setClocks(ahead, "n2", "witness")
	future := awaitBackup("a scheduled backup", func(b *api.Backups) bool { return b.LastFull.Label > third.Backup.Label })
	if list := c.MustRun(t, "n1", "backup", "list"); strings.Contains(list, first) || !future.From.Equal(third.Backup.RestorableFrom()) {
		t.Fatalf("after 20 days on all clocks, the window starts at %s with:\n%s", future.From, list)
	}
	c.MustRun(t, "n1", "backup", "off", "--yes")
	c.MustRun(t, "n1", "backup", "on", "--yes", future.Store) // dates the start of archiving in the future too

	setClocks(0, "n1", "n2", "witness")
	corrected := time.Now()
	awaitBackup("a backup after the correction", func(b *api.Backups) bool {
		return b.Last.Started.After(corrected) && b.Last.RestorableFrom().Before(time.Now()) && b.From.Before(time.Now())
	})
	c.Query(t, "n1", "CREATE TABLE corrected AS SELECT 1")
	var side struct{ Node string }
	clustertest.Decode(t, c.MustRun(t, "n1", "restore", "--to", c.RestoreTarget(t, "n1"), "--beside", "--json"), &side)
	c.CheckData(t, safety.WrongRestoredData, side.Node, "SELECT count(*) FROM corrected", "1", "--beside")
	t.Log(c.MustRun(t, "n1", "backup", "list"), c.MustRun(t, "n1", "backup"))
}
