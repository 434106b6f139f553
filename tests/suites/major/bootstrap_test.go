//go:build full && extended

package major

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestBootstrapOnNewVersion runs routine operations on a cluster that was created with the new version.
func TestBootstrapOnNewVersion(t *testing.T) {
	c := clustertest.New(t, bin)
	checkMajorVersion(t, c, newVersion, "n1", "n2")
	setConfig(t, c, newVersionSetting)
	c.MustRun(t, "n1", "restart", "--rolling", "--pending", "--yes")
	for range 2 {
		c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
			c.MustRun(t, "n1", "switchover", "--yes")
			c.AwaitCommit(t, w)
		})
	}
	c.MustRun(t, "n1", "backup", "on", "--yes")
	c.AwaitStatus(t, "n1", "a backup", func(s api.Status) bool {
		return s.Backups != nil && s.Backups.LastFull != nil && s.Backups.Problem == ""
	})
	c.MustRun(t, "n1", "psql", "-Xqc", "CREATE TABLE parcels AS SELECT generate_series(1, 1000) AS id")
	c.MustRun(t, "n1", "restore", "--yes", "--beside", "--to", "latest")
	if got := strings.TrimSpace(c.MustRun(t, clustertest.OtherDataNode(c.AwaitHealthy(t).Leader),
		"psql", "--beside", "-XAtc", "SELECT count(*) FROM parcels")); got != "1000" {
		t.Errorf("the copy beside the database has %s rows", got)
	}
	c.MustRun(t, "n1", "restore", "drop", "--yes")
	c.AwaitHealthy(t)
	waitDoctorClean(t, c, "n1")
}

// setConfig changes a setting, retrying while a busy host answers "try again later".
func setConfig(t *testing.T, c *clustertest.Cluster, assignment string) {
	t.Helper()
	err := testbed.Until(clustertest.Within(t, clustertest.Timeout), assignment, func() error {
		_, err := c.Pgha(t.Context(), "n1", "config", "set", "--yes", assignment)
		if err != nil && !strings.Contains(err.Error(), "try again later") {
			err = testbed.Permanent(err)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// waitDoctorClean waits until pgha doctor reports no problem.
func waitDoctorClean(t *testing.T, c *clustertest.Cluster, host string) {
	t.Helper()
	err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "pgha doctor to find nothing", func() error {
		out, _ := c.Pgha(t.Context(), host, "doctor", "--json") // the exit status reflects the worst finding
		var r doctor.Report
		if err := json.Unmarshal([]byte(out), &r); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		var errs []error
		for _, f := range clustertest.SignificantFindings(r) {
			errs = append(errs, fmt.Errorf("%+v", f))
		}
		return errors.Join(errs...)
	})
	if err != nil {
		t.Error(err)
	}
}

// TestUpgradeAdoptedDatabase upgrades and rolls back an adopted database on three data nodes. The database has custom settings
// and no checksums.
func TestUpgradeAdoptedDatabase(t *testing.T) {
	c, unhide := clustertest.NewEmpty(t, bin), hideNewVersion(t)
	defer unhide()
	ctx := clustertest.Within(t, upgradeTimeout)
	if err := c.AddHosts(ctx, "n1", "n2", "n3"); err != nil {
		t.Fatal(err)
	}
	dir := "/var/lib/pgha/old/" + oldVersion + "/main"
	if _, err := c.Host("n1").Run(ctx, "sh", "-ec", `install -d -o postgres /var/lib/pgha/old
cd /
setpriv --reuid postgres --regid postgres --init-groups "$1/initdb" -D "$2" --no-sync
printf '%s\n' "datestyle = 'iso, dmy'" "timezone = 'Asia/Tokyo'" >>"$2/postgresql.conf"`, "sh", "/usr/lib/postgresql/"+oldVersion+"/bin", dir); err != nil {
		t.Fatal(err)
	}
	r, err := c.Init(ctx, "n1", "--adopt", dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Join(ctx, "n2", r.Data.Token); err != nil {
		t.Fatal(err)
	}
	var token struct{ Token string }
	clustertest.Decode(t, c.MustRun(t, "n1", "token", "create", "--json"), &token)
	if _, err := c.Join(ctx, "n3", token.Token); err != nil {
		t.Fatal(err)
	}
	unhide()
	if err := c.CreateApp(ctx, "n1"); err != nil {
		t.Fatal(err)
	}
	upgrade := func(args ...string) {
		t.Helper()
		if _, err := c.Pgha(clustertest.Within(t, upgradeTimeout),
			"n1", append([]string{"upgrade", "postgres", "--yes"}, args...)...); err != nil {
			t.Fatal(err)
		}
		if _, err := c.WaitHealthy(clustertest.Within(t, upgradeTimeout), "n2"); err != nil {
			t.Fatal(err)
		}
	}
	checkState := func(major string) {
		t.Helper()
		checkMajorVersion(t, c, major, "n1", "n2", "n3")
		want := "off\nISO, DMY\nAsia/Tokyo\n"
		if got := c.MustRun(t, "n1", "psql", "-XAtc", "SHOW data_checksums", "-c", "SHOW datestyle", "-c", "SHOW timezone"); got != want {
			t.Errorf("checksums, dates and time zone are %q with PostgreSQL %s, want %q", got, major, want)
		}
	}
	checkState(oldVersion)
	upgrade("--to", newVersion)
	checkState(newVersion)
	setConfig(t, c, newVersionSetting)
	upgrade("--back")
	checkState(oldVersion)
	// The setting that the old version does not support must not block other changes.
	setConfig(t, c, "postgresql.work_mem=5MB")
	upgrade("--to", newVersion)
	checkState(newVersion)
}
