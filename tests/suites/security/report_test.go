//go:build full

package security

import (
	"errors"
	"maps"
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// checkReportContents verifies that a report covers all nodes, and contains neither cluster secrets nor literals from failed
// statements in PostgreSQL's log.
func checkReportContents(t *testing.T, c *clustertest.Cluster, userSecrets clustertest.Secrets) {
	secrets := maps.Clone(userSecrets)
	for _, host := range []string{"n1", "n2"} {
		for label, v := range clustertest.LoadSecrets(t, c.Bed, host) {
			secrets[label+", "+host] = v
		}
	}
	const mistyped, row = "Tr0ub4dor&3-mistyped", "row-of-a-customer"
	secrets["a password in a statement with an error"], secrets["data in a statement with an error"] = []byte(mistyped), []byte(row)
	leader := c.AwaitHealthy(t).Leader
	c.MustFail(t, leader, []string{"psql", "-X", "-c", "ALTER ROLE alice PASSWORD '" + mistyped + "' NONSENSE"}, "NONSENSE")
	c.MustFail(t, leader, []string{"psql", "-X", "-c", "SELECT '" + row + "'::integer"}, row)

	var files map[string]string
	err := testbed.Until(clustertest.Within(t, 2*clustertest.Timeout), "a report whose status has met no node that was late", func() error {
		files = c.SupportBundle(t, "n1")
		if text, ok := files["status.txt"]; ok && !strings.Contains(text, "HEALTHY") {
			return errors.New(text)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	for name, text := range files {
		for _, label := range secrets.FoundIn([]byte(text)) {
			t.Errorf("%s of the report holds %s", name, label)
		}
	}
	for name, wantTexts := range map[string][]string{
		"INDEX.txt":                          {"status.txt", "witness/node.json", "MISSING"},
		"status.txt":                         {"HEALTHY", "n1", "n2", "witness"},
		"events.txt":                         {"joined"},
		"log.txt":                            {"\nn1 ", "\nn2 ", "\nwitness "},
		"postgres.txt":                       {"ALTER ROLE alice PASSWORD", "NONSENSE", "SELECT ?::integer"},
		"settings.json":                      {"profile"},
		"n1/etcd.json":                       {"/leader", "members"},
		"n2/patroni.yml":                     {"restapi", "[redacted]"},
		"n2/haproxy.cfg":                     {"fe_rw", "[redacted]"},
		"n1/nftables.txt":                    {"pgha_gate"},
		"n2/metrics.txt":                     {"pgha_"},
		"n1/host.txt":                        {"MemTotal", "free of"},
		"witness/node.json":                  {`"role": "witness"`},
		leader + "/postgres-slots.txt":       {clustertest.OtherDataNode(leader)},
		leader + "/postgres-replication.txt": {"streaming"},
		leader + "/postgres-activity.txt":    {"client backend"},
		"n1/postgres-settings.txt":           {"wal_level", "(set; not shown)"},
	} {
		text, ok := files[name]
		if !ok {
			t.Errorf("the report has no %s:\n%s", name, files["INDEX.txt"])
			continue
		}
		for _, want := range wantTexts {
			if !strings.Contains(text, want) {
				t.Errorf("%s of the report does not say %q:\n%.3000s", name, want, text)
			}
		}
	}
	t.Logf("%d files\n%s", len(files), files["INDEX.txt"])
}
