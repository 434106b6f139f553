//go:build full

package applications

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// testDurabilitySettings applies settings that acknowledge commits too early or break pgha's assumptions, at every level where
// PostgreSQL accepts settings.
func testDurabilitySettings(t *testing.T, c *clustertest.Cluster) {
	var primary, replica string
	c.Setup(t, func(t *testing.T) {
		primary = c.AwaitHealthy(t).Leader
		replica = clustertest.OtherDataNode(primary)
	})
	sql := func(t *testing.T, node string, statements ...string) string {
		t.Helper()
		args := []string{"psql", "--node", node, "-XAtq"}
		for _, s := range statements {
			args = append(args, "-c", s)
		}
		return strings.TrimSpace(c.MustRun(t, node, args...))
	}
	reload := "SELECT pg_reload_conf()"

	c.Scenario(t, "unsafe settings are reported", func(t *testing.T) {
		sql(t, primary, "ALTER SYSTEM SET synchronous_commit = off", "ALTER SYSTEM SET log_rotation_age = '3d'", reload,
			`CREATE DATABASE "it's"`, `ALTER DATABASE "it's" SET synchronous_commit = remote_write`,
			`CREATE ROLE "Night Run" LOGIN`, `ALTER ROLE "Night Run" SET synchronous_commit = local`,
			`ALTER ROLE "Night Run" IN DATABASE "it's" SET synchronous_commit = false`)
		sql(t, replica, "ALTER SYSTEM SET fsync = off", reload)
		warnings := []string{
			primary + ": synchronous_commit=off: ", primary + ": log_rotation_age=3d: ", replica + ": fsync=off: ",
			"synchronous_commit=remote_write for database it's: ", "synchronous_commit=local for role Night Run: ",
			"synchronous_commit=false for role Night Run in database it's: ",
		}
		s := c.AwaitStatus(t, "witness", "everything that is wrong", func(s api.Status) bool {
			return !slices.ContainsFunc(warnings, func(w string) bool { return findToDo(s, w) == "" })
		})
		if s.Health != api.Degraded || s.Promise.Holds || !s.Promise.AtRisk ||
			!strings.Contains(s.Promise.Text, "synchronous_commit=off on "+primary) {
			t.Errorf("the cluster is %s, its promise %+v", s.Health, s.Promise)
		}
		var settings []string
		for _, w := range warnings {
			settings = append(settings, strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(w, primary+": "), replica+": "), ": "))
		}
		awaitSettingsFindings(t, c, doctor.Warning, settings...)
		// Run each remedy exactly as printed, starting with the server-wide settings.
		for i, w := range warnings {
			line := findToDo(s, w)
			command := line[strings.LastIndex(line, ": pgha ")+len(": pgha "):]
			if out, err := c.Host(primary).Command(clustertest.Within(t, clustertest.Timeout),
				"sh", "-c", bin+" "+command).CombinedOutput(); err != nil {
				t.Fatalf("pgha %s: %v: %s", command, err, out)
			}
			if i == 2 {
				c.AwaitStatus(t, "witness", "the promise to name those who are left out", func(s api.Status) bool {
					return strings.Contains(s.Promise.Text, "every acknowledged commit is on "+primary+" and "+replica+
						", except those of database it's (synchronous_commit=remote_write), role Night Run") &&
						s.Health == api.Degraded && !s.Promise.Holds
				})
			}
		}
		if s := c.AwaitHealthy(t); !s.Promise.Holds || len(s.Promise.Weakened) > 0 {
			t.Errorf("healthy, and the promise is %+v", s.Promise)
		}
		sql(t, primary, `DROP DATABASE "it's"`, `DROP ROLE "Night Run"`)
	})

	c.Scenario(t, "reserved settings are reverted", func(t *testing.T) {
		notices := []string{"ALTER SYSTEM had set synchronous_standby_names", "ALTER SYSTEM had set ssl_cert_file",
			"ALTER SYSTEM had set unix_socket_directories"}
		sql(t, primary, "ALTER SYSTEM SET synchronous_standby_names = ''",
			"ALTER SYSTEM SET ssl_cert_file = '/etc/ssl/certs/ssl-cert-snakeoil.pem'",
			"ALTER SYSTEM SET ssl_key_file = '/etc/ssl/private/ssl-cert-snakeoil.key'",
			"ALTER SYSTEM SET unix_socket_directories = '/tmp'", reload)
		c.AwaitStatus(t, "witness", "what was taken back", func(s api.Status) bool {
			return !slices.ContainsFunc(notices, func(text string) bool { return findToDo(s, text) == "" })
		})
		awaitSettingsFindings(t, c, doctor.Note, notices...)
		c.AwaitHealthy(t)
		if got := strings.Trim(sql(t, primary, "SHOW synchronous_standby_names"), `"`); got != replica {
			t.Errorf("commits wait for %q, not for %s", got, replica)
		}
	})

	c.Scenario(t, "limits are lowered", func(t *testing.T) {
		// Had the ALTER SYSTEM values not been reverted, this restart would apply them and Patroni could not reach PostgreSQL.
		args := []string{"config", "set", "--restart", "postgresql.max_connections=50", "postgresql.max_prepared_transactions=5"}
		c.MustFail(t, replica, args, "--yes")
		c.MustRun(t, replica, append(args, "--yes")...)
		if s := c.AwaitHealthy(t); s.Leader != primary || findToDo(s, "restart") != "" {
			t.Errorf("%s leads, and there is to do: %q", s.Leader, s.ToDo)
		}
		for _, node := range []string{primary, replica} {
			got := sql(t, node, "SELECT current_setting('max_connections'), current_setting('max_prepared_transactions')")
			if got != "50|5" {
				t.Errorf("%s has %s", node, got)
			}
		}
		sql(t, primary, "BEGIN; CREATE TABLE prepared (); PREPARE TRANSACTION 'it'")
		c.MustFail(t, primary, []string{"config", "unset", "postgresql.max_prepared_transactions"},
			primary+" would not start", "ROLLBACK PREPARED")
		sql(t, primary, "ROLLBACK PREPARED 'it'")
	})
}

// findToDo returns the first line of s.ToDo that contains text, or "".
func findToDo(s api.Status, text string) string {
	i := slices.IndexFunc(s.ToDo, func(line string) bool { return strings.Contains(line, text) })
	if i < 0 {
		return ""
	}
	return s.ToDo[i]
}

// awaitSettingsFindings waits until pgha doctor reports each text in a data-settings finding of at least minSeverity. It retries
// because doctor omits the results of a busy host that times out.
func awaitSettingsFindings(t *testing.T, c *clustertest.Cluster, minSeverity doctor.Severity, texts ...string) {
	t.Helper()
	err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "pgha doctor to find it", func() error {
		var r doctor.Report
		// The exit code reflects the severity, so an error is expected.
		out, err := c.Host("n1").Command(clustertest.Within(t, clustertest.Timeout), bin, "doctor", "--json").Output()
		if len(out) == 0 {
			return testbed.Permanent(fmt.Errorf("it says nothing: %w", err))
		}
		clustertest.Decode(t, string(out), &r)
		for _, text := range texts {
			if !slices.ContainsFunc(r.Findings, func(f doctor.Finding) bool {
				return f.ID == "data-settings" && f.Severity >= minSeverity && strings.Contains(f.Found, text)
			}) {
				return fmt.Errorf("it does not name %q: %+v", text, r.Findings)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
