//go:build full

package applications

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lib/pq"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

func testLimitOnPostgres(t *testing.T, c *clustertest.Cluster) {
	c.Query(t, "n1", "ALTER DATABASE postgres CONNECTION LIMIT 2")
	s := c.AwaitStatus(t, "n1", "the finding", func(s api.Status) bool { return s.Conditions.Has(api.CodePoolerLogins) })
	runPrinted(t, c, s.Conditions.With(api.CodePoolerLogins)[0].String())
	c.AwaitStatus(t, "n1", "the end of the finding", func(s api.Status) bool { return !s.Conditions.Has(api.CodePoolerLogins) })
}

// testPackagedApplication uses lib/pq with its defaults, as Gitea does, and follows the advice of the finding. It turns the pooler off.
func testPackagedApplication(t *testing.T, c *clustertest.Cluster) {
	ctx := clustertest.Within(t, 2*clustertest.Timeout)
	query := func(db *sql.DB) error {
		_, err := db.ExecContext(ctx, "SELECT $1::int", 1)
		return err
	}
	pooled := openFromFields(t, c)
	s := c.AwaitStatus(t, "n1", "the finding", func(s api.Status) bool {
		_ = query(pooled) // the finding shows that it fails
		return s.Conditions.Has(api.CodePoolerStatements)
	})
	finding := s.Conditions.With(api.CodePoolerStatements)[0]
	if finding.Subject != testbed.AppUser || !strings.Contains(finding.Message, "lib/pq") {
		t.Errorf("the finding lacks the user or the cause: %+v", finding)
	}
	runPrinted(t, c, finding.Remedy)

	c.MustRun(t, "n1", "config", "set", "--yes", "direct_port=5434")
	direct := openFromFields(t, c)
	clustertest.Must(t, testbed.Until(ctx, "a query on the direct port", func() error { return query(direct) }))
	c.MustRun(t, "n1", "config", "set", "--yes", "pooler=off", "direct_port=off")
}

// openFromFields takes what pgha prints for an installer.
func openFromFields(t *testing.T, c *clustertest.Cluster) *sql.DB {
	t.Helper()
	var printed struct {
		Client struct{ Fields map[string]string }
	}
	out := c.MustRun(t, "n1", "db", "url", "--json", "--client", "installer", "--user", testbed.AppUser, testbed.AppDatabase)
	clustertest.Decode(t, out, &printed)
	f := printed.Client.Fields
	ca := filepath.Join(t.TempDir(), f["sslrootcert"])
	clustertest.Must(t, os.WriteFile(ca, []byte(c.MustRun(t, "n1", "cert", "ca")), 0o600))
	connector, err := pq.NewConnector(fmt.Sprintf("host=%s port=%s dbname=%s user=%s sslmode=%s sslrootcert='%s' password=%s",
		f["host"], f["port"], f["database"], f["user"], f["sslmode"], ca, testbed.AppPassword))
	clustertest.Must(t, err)
	connector.Dialer(labDialer{c.Lab})
	db := sql.OpenDB(connector)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// labDialer connects lib/pq from the clients' network.
type labDialer struct{ lab *lab.Lab }

func (d labDialer) Dial(network, address string) (net.Conn, error) {
	return d.DialTimeout(network, address, clustertest.Timeout)
}

func (d labDialer) DialTimeout(network, address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return d.lab.Dial(ctx, network, address)
}
