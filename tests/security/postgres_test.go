//go:build full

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
	"pgha/internal/lab/testbed"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/tests/clustertest"
)

// pgSet are the rules about PostgreSQL that a new cluster leaves to the operator:
// the parameters that they set, and the value that PostgreSQL shows for each.
var pgSet = map[string]map[string]string{
	"pg-log-connections":        {"log_connections": "on", "log_disconnections": "on"},
	"pg-log-statement":          {"log_statement": "ddl"},
	"pg-log-replication":        {"log_replication_commands": "on"},
	"pg-authentication-timeout": {"authentication_timeout": "30s"},
}

// TestHardenPostgres hardens PostgreSQL of a cluster under load: a new cluster keeps
// all rules but those that the operator has to want, apply brings these about on all
// nodes without a client's noticing, and revert gives back what the operator had set.
func TestHardenPostgres(t *testing.T) {
	c := clustertest.Shared(t, bin)
	rules := pgRules()
	var was map[string]string
	var leader string
	var applied bool
	c.Setup(t, func(t *testing.T) {
		// What an operator had set before, of the parameters that rules are about.
		c.MustRun(t, "n1", "config", "set", "--yes", "postgresql.log_disconnections=off", "postgresql.log_statement=none")
		was, leader, applied = pgParameters(t, c), c.AwaitHealthy(t).Leader, false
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
			pgWrong(t, c, host, rules, slices.Sorted(maps.Keys(pgSet)))
		}
		if out := c.MustRun(t, "witness", append([]string{"harden", "check", "--json"}, rules...)...); strings.Contains(out, `"ok"`) {
			t.Errorf("a witness says something of PostgreSQL: %s", out)
		}
	})
	c.Step(t, "apply", func(t *testing.T, w *testbed.Writer) {
		ensureApplied(t)
		c.RequireNoClientErrors(t, w)
		for _, host := range []string{"n1", "n2"} {
			pgWrong(t, c, host, rules, nil)
			for _, parameters := range pgSet {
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
		before := pgHistory(t, c)
		for _, host := range []string{"n1", "n2"} {
			c.MustRun(t, host, append([]string{"harden", "apply", "--profile", "strict", "--yes"}, rules...)...)
		}
		if after := pgHistory(t, c); after != before {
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
		pgWrong(t, c, leader, rules, []string{
			"pg-hba-superuser", "pg-password-hashes", "pg-public-schema", "pg-role-attributes", "pg-security-definer", "pg-superusers",
		})
		sql("DROP FUNCTION escalate(); REVOKE CREATE ON SCHEMA public FROM PUBLIC; DROP ROLE boss; DROP ROLE copier")
		pgWrong(t, c, leader, rules, nil)
	})
	c.Step(t, "revert", func(t *testing.T, w *testbed.Writer) {
		ensureApplied(t)
		c.MustRun(t, leader, "harden", "revert", "--yes")
		c.RequireNoClientErrors(t, w)
		if diff := cmp.Diff(was, pgParameters(t, c)); diff != "" {
			t.Errorf("after revert the parameters are not as before (-before +after):\n%s", diff)
		}
		pgWrong(t, c, leader, rules, slices.Sorted(maps.Keys(pgSet)))
		c.MustFail(t, leader, []string{"harden", "revert", "--yes"}, "nothing to revert")
	})
}

// pgRules are the options that choose all rules about PostgreSQL but the one about
// networks: the lab's clients may come from anywhere.
func pgRules() []string {
	var options []string
	for _, r := range harden.Rules() {
		if strings.HasPrefix(r.ID, "pg-") && r.ID != "pg-hba-narrow" {
			options = append(options, "--rule", r.ID)
		}
	}
	return options
}

// pgWrong checks which rules do not hold, as seen from a host. check ends with 2
// then, and with 0 when all hold.
func pgWrong(t *testing.T, c *clustertest.Cluster, host string, rules, want []string) {
	t.Helper()
	out, err := c.Host(host).Command(clustertest.Within(t, clustertest.Timeout), bin, append([]string{"harden", "check", "--json"}, rules...)...).Output()
	if code := exitCode(err); code != 0 && len(want) == 0 || code != 2 && len(want) > 0 {
		t.Errorf("check on %s: %v", host, err)
	}
	var report harden.Report
	if err := json.Unmarshal(out, &report); err != nil {
		t.Fatalf("check on %s: %v: %s", host, err, out)
	}
	var wrong []string
	for _, r := range report.Results {
		switch r.Status {
		case harden.Noncompliant:
			wrong = append(wrong, r.ID)
		case harden.OK:
		default:
			t.Errorf("%s on %s is %s: %s", r.ID, host, r.Status, r.Note)
		}
	}
	slices.Sort(wrong)
	if diff := cmp.Diff(want, wrong); diff != "" {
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

// pgParameters are what the operator has set for the whole cluster.
func pgParameters(t *testing.T, c *clustertest.Cluster) map[string]string {
	t.Helper()
	var v api.SettingsView
	if err := json.Unmarshal([]byte(c.MustRun(t, "n1", "config", "show", "--json")), &v); err != nil {
		t.Fatal(err)
	}
	own := map[string]string{}
	for _, x := range v.Values {
		if name, ok := strings.CutPrefix(x.Key, config.ParameterPrefix); ok && x.Where == "cluster" {
			own[name] = x.Value
		}
	}
	return own
}

// pgHistory is the number of the last change of the settings.
func pgHistory(t *testing.T, c *clustertest.Cluster) int64 {
	t.Helper()
	var changes []cluster.SettingsChange
	if err := json.Unmarshal([]byte(c.MustRun(t, "n1", "config", "history", "--json")), &changes); err != nil {
		t.Fatal(err)
	}
	return changes[0].ID
}
