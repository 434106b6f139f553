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
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
)

// TestBackups: they go on with the new version, and a restore to a time before it says what it takes.
// When all hosts are lost, that time can be had back, and the backups go on from there.
func TestBackups(t *testing.T) {
	c := onOlder(t)
	c.MustRun(t, "n1", "backup", "on", "--yes", "file://"+clustertest.RepositoryDir(t))
	key := c.RecoveryKeyFile(t, "n1")
	full := func(s api.Status, after time.Time) bool {
		return s.Backups != nil && s.Backups.LastFull != nil && s.Backups.LastFull.Started.After(after) && s.Backups.Problem == ""
	}
	s := c.AwaitStatus(t, "n1", "a backup", func(s api.Status) bool { return full(s, time.Time{}) })
	for time.Since(s.Backups.LastFull.Ended) < 3*time.Second { // it is told in whole seconds
		time.Sleep(100 * time.Millisecond)
	}
	// There is something to come back to between two commits: the next whole second.
	c.MustRun(t, "n1", "psql", "-Xqc", "CREATE TABLE later ()")
	before := time.Now().UTC().Truncate(time.Second).Add(time.Second)
	for !time.Now().After(before) {
		time.Sleep(10 * time.Millisecond)
	}
	c.MustRun(t, "n1", "psql", "-Xqc", "DROP TABLE later")
	if _, err := c.Pgha(clustertest.Within(t, patience), "n1", "upgrade", "postgres", "--to", to, "--yes"); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, "n1", "a backup of the new version", func(s api.Status) bool { return full(s, before) })
	c.MustFail(t, "n1", []string{"restore", "--yes", "--beside", "--to", before.Format("2006-01-02 15:04:05+00")}, "ran PostgreSQL "+from+" then", "pgbackrest --config=")
	c.AwaitHealthy(t)

	c.MustRun(t, "n1", "config", "set", "--yes", fresh)
	c.MustRun(t, "n1", "backup", "now") // the state beside it is that of the new version
	for _, host := range []string{"n1", "n2", "witness"} {
		if err := c.PowerOff(host); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.AddHosts(clustertest.Within(t, clustertest.Timeout), "m1"); err != nil {
		t.Fatal(err)
	}
	lost := time.Now()
	if _, err := c.Restore(clustertest.Within(t, patience), "m1", key, "--to", before.Format("2006-01-02 15:04:05+00")); err != nil {
		t.Fatalf("%v: %s", err, c.Stderr("m1"))
	}
	c.AwaitStatus(t, "m1", "the end of the return, and a backup", func(s api.Status) bool { return s.Major == nil && full(s, lost) })
	if got := strings.TrimSpace(c.MustRun(t, "m1", "psql", "-XAtqc", "SELECT current_setting('server_version_num')::int / 10000")); got != from {
		t.Errorf("it is PostgreSQL %s", got)
	}
	name, _, _ := strings.Cut(fresh, "=")
	if set := c.MustRun(t, "m1", "config", "show"); strings.Contains(set, name) {
		t.Errorf("a setting of PostgreSQL %s is left: %s", to, set)
	}
}

// gone is what the newer version has no longer, and fresh a setting that the older one has not.
var gone, fresh = map[string]struct{ query, setting, value string }{
	"15-17": {"SELECT buffers_backend FROM pg_stat_bgwriter", "postgresql.vacuum_defer_cleanup_age", "7"},
	"15-18": {"SELECT buffers_backend FROM pg_stat_bgwriter", "postgresql.vacuum_defer_cleanup_age", "7"},
	"17-18": {"SELECT wal_write FROM pg_stat_wal", "postgresql.extension_destdir", "/srv"},
}[from+"-"+to], map[string]string{
	"17": "postgresql.transaction_timeout=1h",
	"18": "postgresql.io_method=io_uring",
}[to]

// TestMajor goes to the newer version, back, there again, and ends the way back, while an application
// writes. The power of the primary's host is cut before and after the point from which on the old
// data must not come back by itself.
func TestMajor(t *testing.T) {
	c := onOlder(t)
	ask := func(t *testing.T, host string, args ...string) (string, error) {
		return c.Pgha(clustertest.Within(t, patience), host, append([]string{"upgrade", "postgres", "--yes", "--json"}, args...)...)
	}
	change := func(t *testing.T, host string, args ...string) (out struct{ Result api.MajorResult }) {
		t.Helper()
		text, err := ask(t, host, args...)
		if err == nil {
			err = json.Unmarshal([]byte(text), &out)
		}
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	// cut begins an upgrade, and cuts the power of the primary's host in a phase.
	cut := func(t *testing.T, phase string) (off, other string) {
		t.Helper()
		off = c.AwaitHealthy(t).Leader
		other = clustertest.OtherDataNode(off)
		if phase == "ready" { // which lasts as long as a transaction that is waited for
			if _, err := c.Session(t, off, 5432).Exec(t.Context(), "BEGIN; SELECT 1"); err != nil {
				t.Fatal(err)
			}
		}
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = ask(t, other, "--to", to) // a host loses its power on the way
		}()
		_, err := c.WaitStatus(clustertest.Within(t, patience), other, "phase "+phase, func(s api.Status) bool { return s.Major != nil && s.Major.Phase == phase })
		if err != nil {
			t.Fatal(err)
		}
		if err := c.PowerOff(off); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { <-ended })
		return off, other
	}
	on := func(t *testing.T, host string) {
		t.Helper()
		if err := c.PowerOn(clustertest.Within(t, clustertest.Timeout), host); err != nil {
			t.Fatal(err)
		}
	}

	c.Scenario(t, "refusals", func(t *testing.T) {
		c.MustFail(t, "n1", []string{"upgrade", "postgres", "--yes", "--back"}, "there is no way back")
		c.MustFail(t, "n1", []string{"upgrade", "postgres", "--yes", "--to", "14"}, "and not to 14")
		c.MustRun(t, "n1", "psql", "-d", "app", "-X", "-c", "CREATE VIEW gone AS "+gone.query)
		if _, err := ask(t, "n1", "--to", to, "--check"); err == nil || !strings.Contains(err.Error(), "view public.gone in database app") {
			t.Errorf("a view that cannot be carried over was not found: %v", err)
		}
		c.MustRun(t, "n1", "psql", "-d", "app", "-X", "-c", "DROP VIEW gone")
		runs(t, c, from, "n1", "n2")
	})
	index := func(t *testing.T) string {
		t.Helper()
		return c.MustRun(t, "n1", "psql", "-d", "app", "-XAtc", "SELECT pg_relation_filenode('sorted_pkey')")
	}
	var sorted string
	c.Setup(t, func(t *testing.T) {
		// The newer one sorts by another ICU.
		c.MustRun(t, "n1", "psql", "-d", "app", "-X", "-c", `CREATE TABLE sorted (name text COLLATE "de-x-icu" PRIMARY KEY)`)
		sorted = index(t)
		c.MustRun(t, "n1", "config", "set", "--yes", gone.setting+"="+gone.value)
	})
	for _, phase := range []string{"ready", "halt", "link"} {
		c.Step(t, "a cut in phase "+phase, func(t *testing.T, w *testbed.Writer) {
			off, other := cut(t, phase)
			c.AwaitStatus(t, other, other+" to take over", func(s api.Status) bool { return s.Leader == other })
			c.AwaitCommit(t, w)
			on(t, off)
			c.AwaitHealthy(t)
			runs(t, c, from, "n1", "n2")
		})
	}
	var upgraded time.Time
	starts := func(t *testing.T, w *testbed.Writer, phase string) {
		off, other := cut(t, phase)
		c.AwaitStatus(t, other, "nobody to take over", func(s api.Status) bool { return s.Leader == "" && s.Major != nil && s.Major.Phase == phase })
		on(t, off)
		c.AwaitCommit(t, w)
		s := c.AwaitStatus(t, other, "a way back", func(s api.Status) bool { return s.Major != nil && s.Major.Done })
		upgraded = s.Major.Cut
		if s.Leader != off {
			t.Errorf("%s is the primary, and %s has the data that was taken over", s.Leader, off)
		}
		c.AwaitHealthy(t)
		runs(t, c, to, "n1", "n2")
		err := testbed.Until(clustertest.Within(t, patience), "what has changed beside the data to be carried over", func() error {
			if set := c.MustRun(t, "n1", "config", "show"); strings.Contains(set, gone.setting) {
				return fmt.Errorf("the settings still have %s", gone.setting)
			}
			if index(t) == sorted {
				return errors.New("an index is as it was sorted by the former ICU")
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
	back := func(t *testing.T) {
		change(t, "n1", "--back")
		c.AwaitHealthy(t)
		if set := c.MustRun(t, "n1", "config", "show"); !strings.Contains(set, gone.setting) {
			t.Errorf("the way back has not brought %s again: %s", gone.setting, set)
		}
		runs(t, c, from, "n1", "n2")
		c.Writes = slices.DeleteFunc(c.Writes, func(w testbed.Write) bool { return !w.At.Before(upgraded) })
		c.RequireNoLostCommits(t)
	}
	for _, phase := range []string{"start", "copy"} {
		c.Scenario(t, "a cut in phase "+phase+" and rollback", func(t *testing.T) {
			c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) { starts(t, w, phase) })
			back(t)
		})
	}
	c.Step(t, "again, and no way back", func(t *testing.T, w *testbed.Writer) {
		out := change(t, c.AwaitHealthy(t).Leader, "--to", to)
		t.Logf("nobody could write for %s", out.Result.Pause)
		runs(t, c, to, "n1", "n2")
		change(t, "n1", "--finish")
		c.MustFail(t, "n1", []string{"upgrade", "postgres", "--yes", "--back"}, "there is no way back")
		runs(t, c, to, "n1", "n2")
	})
}
