//go:build full && extended

package major

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestBackupsAcrossUpgrade checks that backups continue after an upgrade, and that a restore to an earlier time is refused with
// instructions. After the loss of all hosts, that time can be restored and backups resume from there.
func TestBackupsAcrossUpgrade(t *testing.T) {
	c := newOldVersionCluster(t)
	c.MustRun(t, "n1", "backup", "on", "--yes", "file://"+clustertest.RepositoryDir(t))
	key := c.RecoveryKeyFile(t, "n1")
	hasFullBackup := func(s api.Status, after time.Time) bool {
		return s.Backups != nil && s.Backups.LastFull != nil && s.Backups.LastFull.Started.After(after) && s.Backups.Problem == ""
	}
	s := c.AwaitStatus(t, "n1", "a backup", func(s api.Status) bool { return hasFullBackup(s, time.Time{}) })
	for time.Since(s.Backups.LastFull.Ended) < 3*time.Second { // backup times have a resolution of one second
		time.Sleep(100 * time.Millisecond)
	}
	// The recovery target is the next whole second, between two commits.
	c.MustRun(t, "n1", "psql", "-Xqc", "CREATE TABLE later ()")
	before := time.Now().UTC().Truncate(time.Second).Add(time.Second)
	for !time.Now().After(before) {
		time.Sleep(10 * time.Millisecond)
	}
	c.MustRun(t, "n1", "psql", "-Xqc", "DROP TABLE later")
	if _, err := c.Pgha(clustertest.Within(t, upgradeTimeout), "n1", "upgrade", "postgres", "--to", newVersion, "--yes"); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, "n1", "a backup of the new version", func(s api.Status) bool { return hasFullBackup(s, before) })
	c.MustFail(t, "n1", []string{"restore", "--yes", "--beside", "--to", before.Format("2006-01-02 15:04:05+00")},
		"ran PostgreSQL "+oldVersion+" then", "pgbackrest --config=")
	c.AwaitHealthy(t)

	c.MustRun(t, "n1", "config", "set", "--yes", newVersionSetting)
	c.MustRun(t, "n1", "backup", "now") // the recovery bundle is from the new version
	for _, host := range []string{"n1", "n2", "witness"} {
		if err := c.PowerOff(host); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.AddHosts(clustertest.Within(t, clustertest.Timeout), "m1"); err != nil {
		t.Fatal(err)
	}
	lostAt := time.Now()
	if _, err := c.Restore(clustertest.Within(t, upgradeTimeout), "m1", key, "--to", before.Format("2006-01-02 15:04:05+00")); err != nil {
		t.Fatalf("%v: %s", err, c.Stderr("m1"))
	}
	c.AwaitStatus(t, "m1", "the end of the return, and a backup",
		func(s api.Status) bool { return s.Major == nil && hasFullBackup(s, lostAt) })
	if got := strings.TrimSpace(c.MustRun(t, "m1", "psql", "-XAtqc",
		"SELECT current_setting('server_version_num')::int / 10000")); got != oldVersion {
		t.Errorf("it is PostgreSQL %s", got)
	}
	name, _, _ := strings.Cut(newVersionSetting, "=")
	if settings := c.MustRun(t, "m1", "config", "show"); strings.Contains(settings, name) {
		t.Errorf("a setting of PostgreSQL %s is left: %s", newVersion, settings)
	}
}

// removedFeatures exist only in the old version, and newVersionSetting only in the new version.
var removedFeatures, newVersionSetting = map[string]struct{ query, setting, value string }{
	"15-17": {"SELECT buffers_backend FROM pg_stat_bgwriter", "postgresql.vacuum_defer_cleanup_age", "7"},
	"15-18": {"SELECT buffers_backend FROM pg_stat_bgwriter", "postgresql.vacuum_defer_cleanup_age", "7"},
	"17-18": {"SELECT wal_write FROM pg_stat_wal", "postgresql.extension_destdir", "/srv"},
}[oldVersion+"-"+newVersion], map[string]string{
	"17": "postgresql.transaction_timeout=1h",
	"18": "postgresql.io_method=io_uring",
}[newVersion]

// TestUpgradeWithPowerCuts upgrades, rolls back, upgrades again and finishes, under writes. The primary loses power both before
// and after the last point at which the old data may be put back into service automatically.
func TestUpgradeWithPowerCuts(t *testing.T) {
	c := newOldVersionCluster(t)
	tryUpgrade := func(t *testing.T, host string, args ...string) (string, error) {
		return c.Pgha(clustertest.Within(t, upgradeTimeout), host, append([]string{"upgrade", "postgres", "--yes", "--json"}, args...)...)
	}
	mustUpgrade := func(t *testing.T, host string, args ...string) (out struct{ Result api.MajorResult }) {
		t.Helper()
		text, err := tryUpgrade(t, host, args...)
		if err == nil {
			err = json.Unmarshal([]byte(text), &out)
		}
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	// powerOffInPhase starts an upgrade and powers off the primary in the given phase.
	powerOffInPhase := func(t *testing.T, phase string) (primary, replica string) {
		t.Helper()
		primary = c.AwaitHealthy(t).Leader
		replica = clustertest.OtherDataNode(primary)
		if phase == "ready" { // an open transaction prolongs this phase
			if _, err := c.Session(t, primary, 5432).Exec(t.Context(), "BEGIN; SELECT 1"); err != nil {
				t.Fatal(err)
			}
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			_, _ = tryUpgrade(t, replica, "--to", newVersion) // may fail because of the power cut
		}()
		_, err := c.WaitStatus(clustertest.Within(t, upgradeTimeout), replica, "phase "+phase,
			func(s api.Status) bool { return s.Major != nil && s.Major.Phase == phase })
		if err != nil {
			t.Fatal(err)
		}
		if err := c.PowerOff(primary); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { <-done })
		return primary, replica
	}
	powerOn := func(t *testing.T, host string) {
		t.Helper()
		if err := c.PowerOn(clustertest.Within(t, clustertest.Timeout), host); err != nil {
			t.Fatal(err)
		}
	}

	c.Scenario(t, "refusals", func(t *testing.T) {
		c.MustFail(t, "n1", []string{"upgrade", "postgres", "--yes", "--back"}, "cannot roll back: there was no major upgrade")
		c.MustFail(t, "n1", []string{"upgrade", "postgres", "--yes", "--to", "14"}, "and not to 14")
		c.MustRun(t, "n1", "psql", "-d", "app", "-X", "-c", "CREATE VIEW gone AS "+removedFeatures.query)
		if _, err := tryUpgrade(t, "n1", "--to", newVersion, "--check"); err == nil ||
			!strings.Contains(err.Error(), "view public.gone in database app") {
			t.Errorf("a view that cannot be carried over was not found: %v", err)
		}
		c.MustRun(t, "n1", "psql", "-d", "app", "-X", "-c", "DROP VIEW gone")
		checkMajorVersion(t, c, oldVersion, "n1", "n2")
	})
	indexFilenode := func(t *testing.T) string {
		t.Helper()
		return c.MustRun(t, "n1", "psql", "-d", "app", "-XAtc", "SELECT pg_relation_filenode('sorted_pkey')")
	}
	var oldFilenode string
	c.Setup(t, func(t *testing.T) {
		// The new version uses a different ICU version for collation.
		c.MustRun(t, "n1", "psql", "-d", "app", "-X", "-c", `CREATE TABLE sorted (name text COLLATE "de-x-icu" PRIMARY KEY)`)
		oldFilenode = indexFilenode(t)
		c.MustRun(t, "n1", "config", "set", "--yes", removedFeatures.setting+"="+removedFeatures.value)
	})
	for _, phase := range []string{"ready", "halt", "link"} {
		c.Step(t, "a cut in phase "+phase, func(t *testing.T, w *testbed.Writer) {
			primary, replica := powerOffInPhase(t, phase)
			c.AwaitStatus(t, replica, replica+" to take over", func(s api.Status) bool { return s.Leader == replica })
			c.AwaitCommit(t, w)
			powerOn(t, primary)
			c.AwaitHealthy(t)
			checkMajorVersion(t, c, oldVersion, "n1", "n2")
		})
	}
	var upgradedAt time.Time
	checkResumesAfterPowerCut := func(t *testing.T, w *testbed.Writer, phase string) {
		primary, replica := powerOffInPhase(t, phase)
		c.AwaitStatus(t, replica, "nobody to take over",
			func(s api.Status) bool { return s.Leader == "" && s.Major != nil && s.Major.Phase == phase })
		powerOn(t, primary)
		c.AwaitCommit(t, w)
		s := c.AwaitStatus(t, replica, "a way back", func(s api.Status) bool { return s.Major != nil && s.Major.Done })
		upgradedAt = s.Major.Cut
		if s.Leader != primary {
			t.Errorf("%s is the primary, and %s has the data that was taken over", s.Leader, primary)
		}
		c.AwaitHealthy(t)
		checkMajorVersion(t, c, newVersion, "n1", "n2")
		err := testbed.Until(clustertest.Within(t, upgradeTimeout), "what has changed beside the data to be carried over", func() error {
			if settings := c.MustRun(t, "n1", "config", "show"); strings.Contains(settings, removedFeatures.setting) {
				return fmt.Errorf("the settings still have %s", removedFeatures.setting)
			}
			if indexFilenode(t) == oldFilenode {
				return errors.New("an index is as it was sorted by the former ICU")
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
	rollBack := func(t *testing.T) {
		mustUpgrade(t, "n1", "--back")
		c.AwaitHealthy(t)
		if settings := c.MustRun(t, "n1", "config", "show"); !strings.Contains(settings, removedFeatures.setting) {
			t.Errorf("the way back has not brought %s again: %s", removedFeatures.setting, settings)
		}
		checkMajorVersion(t, c, oldVersion, "n1", "n2")
		c.Writes = slices.DeleteFunc(c.Writes, func(w testbed.Write) bool { return !w.At.Before(upgradedAt) })
		c.RequireNoLostCommits(t)
	}
	for _, phase := range []string{"start", "copy"} {
		c.Scenario(t, "a cut in phase "+phase+" and rollback", func(t *testing.T) {
			c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) { checkResumesAfterPowerCut(t, w, phase) })
			rollBack(t)
		})
	}
	c.Step(t, "again, and no way back", func(t *testing.T, w *testbed.Writer) {
		out := mustUpgrade(t, c.AwaitHealthy(t).Leader, "--to", newVersion)
		t.Logf("nobody could write for %s", out.Result.Pause)
		checkMajorVersion(t, c, newVersion, "n1", "n2")
		mustUpgrade(t, "n1", "--finish")
		c.MustFail(t, "n1", []string{"upgrade", "postgres", "--yes", "--back"}, "--finish has deleted the old data")
		checkMajorVersion(t, c, newVersion, "n1", "n2")
	})
}
