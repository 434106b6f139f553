//go:build full

package applications

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/clustertest"
)

func TestClientCertificate(t *testing.T) { onSharedCluster(t, testClientCertificate) }

func testClientCertificate(t *testing.T, c *clustertest.Cluster) {
	const out, rule = "/var/lib/pgha/clerk-cert", "hostssl all clerk,colleague all cert"
	replica := clustertest.OtherDataNode(c.AwaitHealthy(t).Leader)
	c.MustRun(t, "n1", "psql", "-c", "CREATE USER clerk; CREATE USER colleague; CREATE USER boss SUPERUSER; CREATE USER patroni")
	defer c.MustRun(t, "n1", "psql", "-c", "DROP ROLE clerk, colleague, boss, patroni")
	c.MustRun(t, "n1", "config", "set", "--yes", "hba+="+rule)
	defer c.MustRun(t, "n1", "config", "set", "--yes", "hba-="+rule)
	for user, reason := range map[string]string{"missing": "no user", "boss": "SUPERUSER", "patroni": "belongs to"} {
		c.MustFail(t, replica, []string{"cert", "issue", "--out", out, user}, reason)
	}
	recordExpiringCertificate(t, c)
	c.AwaitStatus(t, replica, "the warning", func(s api.Status) bool {
		found := s.Conditions.With(api.CodeClientCertExpiring)
		return len(found) == 1 && found[0].Subject == "clerk"
	})
	c.MustRun(t, replica, "cert", "issue", "--out", out, "clerk")
	c.AwaitStatus(t, replica, "the end of the warning", func(s api.Status) bool { return !s.Conditions.Has(api.CodeClientCertExpiring) })
	dir := c.Host(replica).Path(out)
	defer func() { _ = os.RemoveAll(dir) }()
	c.MustFail(t, replica, []string{"cert", "issue", "--out", out, "clerk"}, "exists")

	script, err := filepath.Abs("testdata/jdbc.bsh")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PGPASSWORD", "unused")
	url := func(user, key string) string {
		const files = "sslrootcert=%[3]s/root.crt&sslcert=%[3]s/postgresql.crt&sslkey=%[3]s/postgresql.%[4]s"
		return fmt.Sprintf("postgresql://%s:5432/postgres?user=%s&sslmode=verify-full&"+files, c.Addr("n1"), user, dir, key)
	}
	expect := func(want, program string, args ...string) {
		t.Helper()
		got, err := c.Lab.Command(clustertest.Within(t, clustertest.Timeout), program,
			append(args, "SELECT 'I am ' || user")...).CombinedOutput()
		if !strings.Contains(string(got), want) {
			t.Errorf("%s %q: %v: %s; want %q", program, args, err, got, want)
		}
	}
	expect("I am clerk", "psql", url("clerk", "key"), "-XAtc")
	const jars = "/usr/share/java/bsh.jar:/usr/share/java/postgresql.jar"
	expect("I am clerk", "java", "-cp", jars, "bsh.Interpreter", script, "jdbc:"+url("clerk", "pk8"))
	for _, user := range []string{"colleague", "postgres"} {
		expect("certificate authentication failed", "psql", url(user, "key"), "-XAtc")
	}
	expect(`user "rewinder"`, "psql", url("rewinder", "key"), "-XAtc") // without HAProxy, the client's address is refused first
}

// recordExpiringCertificate stores what pgha cert issue would have stored a year ago.
func recordExpiringCertificate(t *testing.T, c *clustertest.Cluster) {
	key := cluster.NewStore(nil, c.AwaitHealthy(t).ClusterID).Prefix() + "client-certificates"
	value := fmt.Sprintf(`{"clerk": {"issued": %q, "not_after": %q}}`,
		time.Now().AddDate(-1, 0, 7).Format(time.RFC3339), time.Now().AddDate(0, 0, 7).Format(time.RFC3339))
	_, err := c.EtcdClient(t, "n1").Put(clustertest.Within(t, clustertest.Timeout), key, value)
	clustertest.Must(t, err)
}
