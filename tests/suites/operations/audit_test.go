//go:build full

package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os/user"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/api"
	"pgha/internal/pg/activity"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
	"pgha/tests/kit/wait"
)

// auditEntry is a line of pgha logs audit --json.
type auditEntry struct{ Event, Client, User, Database, Msg, Application string }

func TestAudit(t *testing.T) {
	c := clustertest.Shared(t, bin)
	c.Scenario(t, "failed login by default", func(t *testing.T) {
		client := failLogin(t, c, c.AwaitHealthy(t).Leader, "guessed", "nowhere")
		awaitAudit(t, c, auditEntry{Event: "failed login", Client: client, User: "guessed", Database: "nowhere"})
	})
	c.Scenario(t, "changes by pgha", func(t *testing.T) {
		c.MustRun(t, "n2", "user", "create", "audited")
		c.MustRun(t, "n2", "user", "drop", "--yes", "audited")
		awaitAudit(t, c, auditEntry{Event: "operation", Msg: "user audited was created"})
	})
	for _, pooler := range []string{"off", "transaction"} {
		c.Scenario(t, "pooler "+pooler, func(t *testing.T) { checkAudit(t, c, pooler) })
	}
}

func checkAudit(t *testing.T, c *clustertest.Cluster, pooler string) {
	primary := c.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	c.MustRun(t, primary, "config", "set", "--yes", "audit=on", "pooler="+pooler)
	defer c.MustRun(t, primary, "config", "set", "--yes", "audit=off", "pooler=off")
	for _, host := range []string{primary, replica} {
		since := "--since=" + time.Now().Format(time.RFC3339Nano)
		conn := c.Session(t, host, 5432)
		client := hostOf(conn.PgConn().Conn())
		table := "audited_" + host + "_" + pooler
		_, err := conn.Exec(t.Context(), "BEGIN; CREATE TABLE "+table+" (); SELECT $$PASSWORD 'not-shown'$$")
		clustertest.Must(t, err)
		var top api.Top
		clustertest.Decode(t, c.MustRun(t, replica, "top", "--json"), &top)
		isOurs := func(s activity.Session) bool { return strings.Contains(s.Query, table) && s.Client == client }
		if !slices.ContainsFunc(top.Sessions, isOurs) {
			t.Errorf("pgha top does not show the client %s through %s: %+v", client, host, top.Sessions)
		}
		_, err = conn.Exec(t.Context(), "ROLLBACK")
		clustertest.Must(t, err)
		clustertest.Must(t, conn.Close(t.Context()))
		failLogin(t, c, host, "app", "app")
		awaitAudit(t, c, auditEntry{Event: "login", Client: client, User: "app", Database: "app"}, since)
		awaitAudit(t, c, auditEntry{Event: "failed login", Client: client, User: "app", Database: "app"}, since)
		if pooler == "off" { // the names imitate the start of a log line from another address
			failLogin(t, c, host, "forger", "x/y 192.0.2.9 FATAL:  z")
			awaitAudit(t, c, auditEntry{Event: "failed login", Client: client, Msg: "forger"}, since)
		} else {
			client = "pooler"
		}
		awaitAudit(t, c, auditEntry{Event: "statement", Client: client, User: "app", Database: "app", Msg: table}, since)
	}
	c.Query(t, replica, "COMMENT ON DATABASE postgres IS 'default administrative connection database'")
	operator, err := user.Current()
	clustertest.Must(t, err)
	awaitAudit(t, c, auditEntry{Event: "pgha psql", Client: operator.Username, User: "postgres", Msg: primary})
	awaitAudit(t, c, auditEntry{Event: "statement", User: "postgres", Msg: "COMMENT ON", Application: "psql by " + operator.Username})
	out := c.MustRun(t, primary, "logs", "audit", "--since", "1h")
	if strings.Contains(out, "not-shown") {
		t.Errorf("pgha logs audit shows a password:\n%s", out)
	}
}

func hostOf(conn net.Conn) string { return conn.LocalAddr().(*net.TCPAddr).IP.String() }

// failLogin logs in with a wrong password and returns the client's own address.
func failLogin(t *testing.T, c *clustertest.Cluster, host, name, database string) (client string) {
	t.Helper()
	ca, err := c.CA(host)
	clustertest.Must(t, err)
	cfg, err := testbed.AppConfig(c.Lab, ca, c.Addr(host), 5432)
	clustertest.Must(t, err)
	cfg.User, cfg.Database, cfg.Password = name, database, "wrong"
	dial := cfg.DialFunc
	cfg.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err == nil {
			client = hostOf(conn)
		}
		return conn, err
	}
	var refusal *pgconn.PgError
	if _, err := pgx.ConnectConfig(clustertest.Within(t, clustertest.Timeout), cfg); !errors.As(err, &refusal) {
		t.Fatalf("the login of %s with a wrong password: %v", name, err)
	}
	return client
}

// awaitAudit waits for an entry with the fields that want sets. Msg is searched in the whole line.
func awaitAudit(t *testing.T, c *clustertest.Cluster, want auditEntry, flags ...string) {
	t.Helper()
	var out string
	defer func() {
		if t.Failed() {
			t.Log(out)
		}
	}()
	wait.Until(t, fmt.Sprintf("pgha logs audit shows %+v", want), func() bool {
		out = c.MustRun(t, "n1", append([]string{"logs", "audit", "--json"}, flags...)...)
		for line := range strings.Lines(out) {
			var got auditEntry
			if json.Unmarshal([]byte(line), &got) != nil || !strings.Contains(line, want.Msg) {
				continue
			}
			if got == (auditEntry{want.Event, cmp.Or(want.Client, got.Client), cmp.Or(want.User, got.User),
				cmp.Or(want.Database, got.Database), got.Msg, cmp.Or(want.Application, got.Application)}) {
				return true
			}
		}
		return false
	})
}
