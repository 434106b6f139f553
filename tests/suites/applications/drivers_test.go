//go:build full

package applications

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/clients"
	"pgha/tests/kit/clustertest"
)

// testDrivers connects with each driver, using exactly the connection string that pgha db url --json has for it.
func testDrivers(t *testing.T, c *clustertest.Cluster) {
	var user struct{ Password string }
	clustertest.Decode(t, c.MustRun(t, "n1", "user", "create", "--json", "driver"), &user)
	defer c.MustRun(t, "n1", "psql", "-c", "DROP DATABASE driver", "-c", "DROP ROLE driver")
	var printed struct {
		URL, Libpq, JDBC string
		NodePostgres     string `json:"node_postgres"`
	}
	c.MustRun(t, "n1", "db", "create", "--owner", "driver", "driver")
	clustertest.Decode(t, c.MustRun(t, "n1", "db", "url", "--json", "driver"), &printed)
	libpq, pgxURL, jdbc, nodePostgres := printed.Libpq, printed.URL, printed.JDBC, printed.NodePostgres
	if slices.Contains([]string{libpq, pgxURL, jdbc, nodePostgres}, "") { // a driver would connect to its default server
		t.Fatalf("a connection string is missing: %+v", printed)
	}

	data, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	modules, err := clients.UnpackNodePostgres(clustertest.Within(t, clustertest.Timeout), t.TempDir())
	clustertest.Must(t, err)
	t.Chdir(t.TempDir())
	if err := os.WriteFile("pgha-ca.crt", []byte(c.MustRun(t, "n1", "cert", "ca")), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PGPASSWORD", user.Password)
	const sql = "SELECT current_user || ' ' || ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()"
	const want = "driver true"
	for name, args := range map[string][]string{
		"psql":    {"psql", libpq, "-XAtc", sql},
		"psycopg": {"/usr/bin/python3", data + "/psycopg.py", libpq, sql},
		"JDBC": {"java", "-cp",
			"/usr/share/java/bsh.jar:/usr/share/java/postgresql.jar", "bsh.Interpreter", data + "/jdbc.bsh", jdbc, sql},
		"node-postgres": {"env", "NODE_PATH=" + modules, "node", data + "/node-postgres.js", nodePostgres, sql},
	} {
		out, err := c.Lab.Command(clustertest.Within(t, clustertest.Timeout), args[0], args[1:]...).CombinedOutput()
		if err != nil || strings.TrimSpace(string(out)) != want {
			t.Errorf("%s: %v: %s", name, err, out)
		}
	}
	cfg, err := pgx.ParseConfig(pgxURL)
	if err != nil {
		t.Fatal(err)
	}
	cfg.DialFunc = c.Lab.Dial
	conn, err := pgx.ConnectConfig(clustertest.Within(t, clustertest.Timeout), cfg)
	if err != nil {
		t.Fatalf("pgx: %v", err)
	}
	defer conn.Close(t.Context())
	var got string
	if err := conn.QueryRow(t.Context(), sql).Scan(&got); err != nil || got != want {
		t.Errorf("pgx: %q, %v", got, err)
	}
}
