//go:build integration || full

package upgrade

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/clustertest"
)

// credentials are secrets that the released version issued.
type credentials struct {
	password     string // of the user clerk, who owns the database shop
	witnessToken string
}

// populateState stores typical user state in the cluster.
func (u *upgradeSuite) populateState(t *testing.T) credentials {
	t.Helper()
	var user struct{ Password string }
	clustertest.Decode(t, u.MustRun(t, "n1", "user", "create", "--json", "clerk"), &user)
	var join struct{ Token string }
	clustertest.Decode(t, u.MustRun(t, "n1", "token", "create", "--json", "--witness"), &join)
	for _, args := range [][]string{
		{"db", "create", "--owner", "clerk", "shop"},
		{"user", "create", "--db", "shop", "--read-only", "reader"},
		{"config", "set", "--yes", "drain=8s", "san+=db.example.net", "clients+=192.0.2.0/24", "probes+=192.0.2.9",
			"hba+=hostssl shop clerk all scram-sha-256", "postgresql.work_mem=9MB"},
		{"config", "set", "--yes", "--node", "n2", "postgresql.work_mem=10MB"},
		{"firewall", "allow", "--yes", "tcp/9100 from 192.0.2.8"},
		{"switchover", "--at", "2099-01-01T00:00:00Z", "n2"},
		{"snapshot", "save"},
		{"admin-password"}, // creates the password
		{"scrape-token"},
	} {
		u.MustRun(t, "n1", args...)
	}
	return credentials{password: user.Password, witnessToken: join.Token}
}

// checkStoredSettings verifies that the parameters from populateState are in effect.
func (u *upgradeSuite) checkStoredSettings(t *testing.T) {
	t.Helper()
	for host, want := range map[string]string{"n1": "9MB", "n2": "10MB"} {
		if got := u.Query(t, "n1", "SHOW work_mem", "--node", host); got != want {
			t.Errorf("work_mem on %s is %s, want %s", host, got, want)
		}
	}
}

// joinWithToken adds a second witness.
func (u *upgradeSuite) joinWithToken(t *testing.T, token string) {
	t.Helper()
	if err := u.AddHosts(timeoutContext(t, waitTimeout), "later"); err != nil {
		t.Fatal(err)
	}
	u.install(t, "later", bin)
	if _, err := u.Join(timeoutContext(t, waitTimeout), "later", token, "--witness"); err != nil {
		t.Fatal(err)
	}
}

// runAsOwner runs a statement in the database shop, in a new session with the password that the release generated.
func (u *upgradeSuite) runAsOwner(t *testing.T, stored credentials, sql string) {
	t.Helper()
	cfg := u.appConfig(t, u.Addr("n1"), 5432)
	cfg.User, cfg.Password, cfg.Database = "clerk", stored.password, "shop"
	conn, err := pgx.ConnectConfig(timeoutContext(t, waitTimeout), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Exec(timeoutContext(t, waitTimeout), sql); err != nil {
		t.Errorf("%s: %v", sql, err)
	}
	if err := conn.Close(timeoutContext(t, waitTimeout)); err != nil {
		t.Error(err)
	}
}
