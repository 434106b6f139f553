//go:build full && extended

package security

import (
	"encoding/json"
	"errors"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/host/harden"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// optInRuleParameters maps each PostgreSQL rule that a new cluster leaves to the operator to its parameters, with values as SHOW
// prints them.
var optInRuleParameters = map[string]map[string]string{
	"pg-log-connections":        {"log_connections": "on", "log_disconnections": "on"},
	"pg-log-statement":          {"log_statement": "ddl"},
	"pg-log-replication":        {"log_replication_commands": "on"},
	"pg-authentication-timeout": {"authentication_timeout": "30s"},
}

// TestHardenPostgres hardens PostgreSQL under load. A new cluster must pass all but the opt-in rules, apply must enforce these on
// all nodes without client errors, and revert must restore the operator's settings.
func TestHardenPostgres(t *testing.T) {
	c := clustertest.Shared(t, bin)
	rules := postgresRuleFlags()
	var original map[string]string
	var leader string
	var applied bool
	c.Setup(t, func(t *testing.T) {
		// Operator settings that the rules will override.
		c.MustRun(t, "n1", "config", "set", "--yes", "postgresql.log_disconnections=off", "postgresql.log_statement=none")
		original, leader, applied = clusterParameters(t, c), c.AwaitHealthy(t).Leader, false
	})
	ensureApplied := func(t *testing.T) {
		t.Helper()
		if !applied {
			c.MustRun(t, leader, append([]string{"harden", "apply", "--profile", "strict", "--yes"}, rules...)...)
			applied = true
		}
	}

	c.Step(t, "check", func(t *testing.T, _ *testbed.Writer) {
		for _, host := range []string{"n1", "n2"} {
			checkViolatedRules(t, c, host, rules, slices.Sorted(maps.Keys(optInRuleParameters)))
		}
		if out := c.MustRun(t, "witness", append([]string{"harden", "check", "--json"}, rules...)...); strings.Contains(out, `"ok"`) {
			t.Errorf("a witness says something of PostgreSQL: %s", out)
		}
	})
	c.Step(t, "apply", func(t *testing.T, w *testbed.Writer) {
		ensureApplied(t)
		c.RequireNoClientErrors(t, w)
		for _, host := range []string{"n1", "n2"} {
			checkViolatedRules(t, c, host, rules, nil)
			for _, parameters := range optInRuleParameters {
				for name, want := range parameters {
					if got := strings.TrimSpace(c.MustRun(t, host, "psql", "--node", host, "-XAtqc", "SHOW "+name)); got != want {
						t.Errorf("%s on %s is %s, want %s", name, host, got, want)
					}
				}
			}
		}
	})
	c.Step(t, "apply again", func(t *testing.T, _ *testbed.Writer) {
		ensureApplied(t)
		before := lastSettingsChangeID(t, c)
		for _, host := range []string{"n1", "n2"} {
			c.MustRun(t, host, append([]string{"harden", "apply", "--profile", "strict", "--yes"}, rules...)...)
		}
		if after := lastSettingsChangeID(t, c); after != before {
			t.Errorf("the settings went from change %d to %d, although nothing was to change", before, after)
		}
	})
	c.Step(t, "manual changes are detected", func(t *testing.T, _ *testbed.Writer) {
		ensureApplied(t)
		sql := func(text string) { c.MustRun(t, leader, "psql", "-XAtqc", text) }
		sql("CREATE ROLE boss SUPERUSER LOGIN PASSWORD 'x'")
		sql("CREATE ROLE copier REPLICATION")
		sql("CREATE FUNCTION escalate() RETURNS int LANGUAGE sql SECURITY DEFINER AS 'SELECT 1'")
		sql("GRANT CREATE ON SCHEMA public TO PUBLIC")
		sql("UPDATE pg_authid SET rolpassword = 'md5' || md5('x') WHERE rolname = 'copier'")
		checkViolatedRules(t, c, leader, rules, []string{
			"pg-hba-superuser", "pg-password-hashes", "pg-public-schema", "pg-role-attributes", "pg-security-definer", "pg-superusers",
		})
		sql("DROP FUNCTION escalate(); REVOKE CREATE ON SCHEMA public FROM PUBLIC; DROP ROLE boss; DROP ROLE copier")
		checkViolatedRules(t, c, leader, rules, nil)
	})
	c.Step(t, "revert", func(t *testing.T, w *testbed.Writer) {
		ensureApplied(t)
		c.MustRun(t, leader, "harden", "revert", "--yes")
		c.RequireNoClientErrors(t, w)
		if diff := cmp.Diff(original, clusterParameters(t, c)); diff != "" {
			t.Errorf("after revert the parameters are not as before (-before +after):\n%s", diff)
		}
		checkViolatedRules(t, c, leader, rules, slices.Sorted(maps.Keys(optInRuleParameters)))
		c.MustFail(t, leader, []string{"harden", "revert", "--yes"}, "nothing to revert")
	})
}

// postgresRuleFlags returns flags that select all PostgreSQL rules except pg-hba-narrow, because lab clients may connect from anywhere.
func postgresRuleFlags() []string {
	var options []string
	for _, r := range harden.Rules() {
		if strings.HasPrefix(r.ID, "pg-") && r.ID != "pg-hba-narrow" {
			options = append(options, "--rule", r.ID)
		}
	}
	return options
}

// checkViolatedRules verifies that harden check on host reports exactly the violations in want. The exit status must be 2, or 0
// without violations.
func checkViolatedRules(t *testing.T, c *clustertest.Cluster, host string, rules, want []string) {
	t.Helper()
	out, err := c.Host(host).Command(clustertest.Within(t, clustertest.Timeout), bin,
		append([]string{"harden", "check", "--json"}, rules...)...).Output()
	if code := exitCode(err); code != 0 && len(want) == 0 || code != 2 && len(want) > 0 {
		t.Errorf("check on %s: %v", host, err)
	}
	var report harden.Report
	if err := json.Unmarshal(out, &report); err != nil {
		t.Fatalf("check on %s: %v: %s", host, err, out)
	}
	var violated []string
	for _, r := range report.Results {
		switch r.Status {
		case harden.Noncompliant:
			violated = append(violated, r.ID)
		case harden.OK:
		default:
			t.Errorf("%s on %s is %s: %s", r.ID, host, r.Status, r.Note)
		}
	}
	slices.Sort(violated)
	if diff := cmp.Diff(want, violated); diff != "" {
		t.Errorf("wrong on %s (-want +got):\n%s\n%s", host, diff, out)
	}
}

func exitCode(err error) int {
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode()
	}
	if err != nil {
		return -1
	}
	return 0
}

// clusterParameters returns the PostgreSQL parameters that the operator has set cluster-wide.
func clusterParameters(t *testing.T, c *clustertest.Cluster) map[string]string {
	t.Helper()
	var v api.SettingsView
	if err := json.Unmarshal([]byte(c.MustRun(t, "n1", "config", "show", "--json")), &v); err != nil {
		t.Fatal(err)
	}
	parameters := map[string]string{}
	for _, x := range v.Values {
		if name, ok := strings.CutPrefix(x.Key, config.ParameterPrefix); ok && x.Where == "cluster" {
			parameters[name] = x.Value
		}
	}
	return parameters
}

func lastSettingsChangeID(t *testing.T, c *clustertest.Cluster) int64 {
	t.Helper()
	var changes []cluster.SettingsChange
	if err := json.Unmarshal([]byte(c.MustRun(t, "n1", "config", "history", "--json")), &changes); err != nil {
		t.Fatal(err)
	}
	return changes[0].ID
}
