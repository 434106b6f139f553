//go:build integration || full

package patroni

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
)

// TestSingleNode starts a cluster of one real Patroni with the rendered configuration.
func TestSingleNode(t *testing.T) {
	l := newTestEnv(t)
	m := l.newMember(t, "node-1", "127.0.0.1")
	n := l.newNode(t, m, m)
	n.testBootstrap(t)
	n.testRoleSQL(t)
}

// testBootstrap starts the first node and checks its API, logins and data directory.
func (n *node) testBootstrap(t *testing.T) {
	t.Helper()
	l := n.env
	n.writeConfig(t)
	must.Succeed(t, Validate(t.Context(), l.bin, n.yaml))
	if entries, err := os.ReadDir(filepath.Dir(n.conf.DataDir)); err != nil || len(entries) > 0 {
		t.Fatalf("validation left %v in the data directory, error %v", entries, err)
	}
	n.start(t)
	status := n.waitRole(t, RoleLeader)
	if status.Scope != testScope || status.PatroniVersion != l.version.String() {
		t.Errorf("status is of %s, Patroni %s", status.Scope, status.PatroniVersion)
	}
	must.Succeed(t, Validate(t.Context(), l.bin, n.yaml)) // with its ports in use
	n.testRESTAuth(t)
	n.testLogins(t)
	n.testEnvironment(t)

	info, err := InspectDataDir(n.conf.DataDir)
	must.Succeed(t, err)
	if info.State != DataDirValid || !info.Running || info.Major != l.pgMajor || info.SystemID != status.SystemID ||
		info.CleanShutdown || info.Standby || !info.HasConfig || info.UID != l.uid {
		t.Errorf("InspectDataDir: %+v, want that of the running %s", info, status.SystemID)
	}
	if out, err := exec.Command(l.pgBin+"/pg_controldata", "-D", n.conf.DataDir).Output(); err != nil ||
		!regexp.MustCompile(`checksum version: +[1-9]`).Match(out) {
		t.Errorf("data checksums are off: %s, %v", out, err)
	}
}

func (n *node) testRESTAuth(t *testing.T) {
	t.Helper()
	base := "https://" + hostPort(n.conf.Addr, n.conf.Ports.Patroni)
	if _, err := NewClient(base, n.env.ca.ClientTLS(t, ""), testUser, testPassword).Status(t.Context()); err == nil {
		t.Error("the REST API answers without a client certificate")
	}
	if resp, err := http.Get("http" + strings.TrimPrefix(base, "https")); err == nil {
		resp.Body.Close()
		t.Error("the REST API answers without TLS")
	}
	err := NewClient(base, n.env.ca.ClientTLS(t, n.env.unprivilegedBundle), testUser, "wrong").Wake(t.Context())
	var status *StatusError
	if !errors.As(err, &status) || status.Code != http.StatusUnauthorized {
		t.Errorf("a wrong password gives %v, want 401", err)
	}
	c := n.client(t)
	must.Succeed(t, c.Wake(t.Context()))
	must.Succeed(t, c.Reload(t.Context()))
	must.Succeed(t, c.Liveness(t.Context()))
}

// connect logs in to the node's PostgreSQL over TCP; tlsConfig nil is plain text.
func (n *node) connect(t *testing.T, user, password, database string, tlsConfig *tls.Config, replication bool) (*pgx.Conn, error) {
	t.Helper()
	cfg, err := pgx.ParseConfig("host=" + n.conf.Addr.String() + " sslmode=disable")
	must.Succeed(t, err)
	cfg.Port, cfg.User, cfg.Password, cfg.Database = n.conf.Ports.Postgres, user, password, database
	if tlsConfig != nil {
		cfg.TLSConfig = tlsConfig.Clone()
		cfg.TLSConfig.ServerName = n.conf.Addr.String()
	}
	if replication {
		cfg.RuntimeParams["replication"] = "true"
		cfg.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
	}
	return pgx.ConnectConfig(t.Context(), cfg)
}

// connectSuperuser logs in over the socket with peer authentication.
func (n *node) connectSuperuser(t *testing.T) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(),
		fmt.Sprintf("host=%s port=%d user=%s database=postgres", n.conf.SocketDir, n.conf.Ports.Postgres, Superuser))
	must.Succeed(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func (n *node) testLogins(t *testing.T) {
	t.Helper()
	for _, sql := range []string{
		"CREATE ROLE app LOGIN PASSWORD 'secret'",
		// A password set by mistake must not enable password logins for these roles.
		"ALTER ROLE postgres PASSWORD 'secret'", "ALTER ROLE replicator PASSWORD 'secret'",
	} {
		_, err := n.connectSuperuser(t).Exec(t.Context(), sql)
		must.Succeed(t, err)
	}
	noCert := n.env.ca.ClientTLS(t, "")
	patroni := n.env.ca.ClientTLS(t, n.conf.Bundle)
	admin := n.env.ca.ClientTLS(t, n.env.adminBundle)
	other := n.env.ca.ClientTLS(t, n.env.unprivilegedBundle)
	for _, tc := range []struct {
		name, user, password, database string
		tls                            *tls.Config
		replication                    bool
		wantErr                        string // empty if the login succeeds
	}{
		{"app by password", "app", "secret", "postgres", noCert, false, ""},
		{"app with a wrong password", "app", "wrong", "postgres", noCert, false, "password authentication failed"},
		{"app in plain text", "app", "secret", "postgres", nil, false, "no encryption"},
		{"superuser in plain text", "postgres", "secret", "postgres", nil, false, "no encryption"},
		{"superuser by password", "postgres", "secret", "postgres", noCert, false, "client certificate"},
		{"superuser by the admin's certificate", "postgres", "", "postgres", admin, false, ""},
		{"superuser by Patroni's certificate", "postgres", "", "postgres", patroni, false, "authentication failed"},
		{"replication by certificate", "replicator", "", "", patroni, true, ""},
		{"replication by another's certificate", "replicator", "", "", other, true, "authentication failed"},
		{"replication by password", "replicator", "secret", "", noCert, true, "client certificate"},
		{"replication as app", "app", "secret", "", noCert, true, "no pg_hba.conf entry"},
		{"replicator into a database", "replicator", "secret", "postgres", patroni, false, "rejects connection"},
		{"rewinder by certificate", "rewinder", "", "postgres", patroni, false, ""},
		{"rewinder by the admin's certificate", "rewinder", "", "postgres", admin, false, "authentication failed"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			conn, err := n.connect(t, tc.user, tc.password, tc.database, tc.tls, tc.replication)
			if err == nil {
				defer conn.Close(context.Background())
			}
			switch {
			case tc.wantErr == "" && err != nil:
				t.Fatalf("refused: %v", err)
			case tc.wantErr != "" && (err == nil || !strings.Contains(err.Error(), tc.wantErr)):
				t.Fatalf("error %v, want one with %q", err, tc.wantErr)
			case tc.replication && err == nil:
				_, err := conn.Exec(t.Context(), "IDENTIFY_SYSTEM")
				must.Succeed(t, err)
			}
		})
	}
}

// testEnvironment checks that programs run by PostgreSQL get the usual Debian environment and connect to this server by default.
func (n *node) testEnvironment(t *testing.T) {
	t.Helper()
	osUser, err := user.LookupId(strconv.Itoa(n.env.uid))
	must.Succeed(t, err)
	const program = `echo "$HOME $ORACLE_HOME ${PGPORT-none}"; psql -XAtc "SHOW port" postgres`
	conn := n.connectSuperuser(t)
	_, err = conn.Exec(t.Context(), "CREATE TEMP TABLE said (line text); COPY said FROM PROGRAM '"+program+"'")
	must.Succeed(t, err)
	var output string
	must.Succeed(t, conn.QueryRow(t.Context(), "SELECT string_agg(line, ' ') FROM said").Scan(&output))
	if want := fmt.Sprintf("%s /opt/it's none %d", osUser.HomeDir, n.conf.Ports.Postgres); output != want {
		t.Errorf("programs in PostgreSQL see %q, want %q", output, want)
	}
}

// testRoleSQL checks that RoleSQL repairs existing roles and removes their passwords, and that RoleDriftSQL detects each manual change.
func (n *node) testRoleSQL(t *testing.T) {
	t.Helper()
	conn := n.connectSuperuser(t)
	drift := func() string {
		var found string
		must.Succeed(t, conn.QueryRow(t.Context(),
			"SELECT coalesce(string_agg(w, '; ' ORDER BY w), '') FROM ("+RoleDriftSQL()+") AS v (w)").Scan(&found))
		return found
	}
	// testLogins set the password.
	if got := drift(); got != "pgha_monitor does not exist; replicator has a password; rewinder may not replicate" {
		t.Errorf("after Patroni's bootstrap the query finds %q", got)
	}
	for _, sql := range RoleSQL() {
		_, err := conn.Exec(t.Context(), sql)
		must.Succeed(t, err)
	}
	for _, c := range []struct{ change, want string }{
		{"ALTER ROLE replicator PASSWORD 'x'", "replicator has a password"},
		{"ALTER ROLE replicator NOREPLICATION", "replicator may not replicate"},
		{"ALTER ROLE replicator SUPERUSER", "replicator is a superuser"},
		{"ALTER ROLE rewinder NOLOGIN", "rewinder may not log in"},
		{"ALTER ROLE pgha_monitor REPLICATION", "pgha_monitor may replicate"},
		{"ALTER ROLE rewinder CREATEROLE", "rewinder has unnecessary privileges"},
		{"ALTER ROLE rewinder CONNECTION LIMIT 0", "rewinder has a connection limit"},
		{"REVOKE EXECUTE ON FUNCTION pg_stat_file(text, boolean) FROM rewinder",
			"rewinder may not call pg_catalog.pg_stat_file(text, boolean)"},
		{"DROP OWNED BY rewinder; DROP ROLE rewinder", "rewinder does not exist"},
		{"DROP OWNED BY pgha_monitor; DROP ROLE pgha_monitor", "pgha_monitor does not exist"},
		{"REVOKE CONNECT ON DATABASE postgres FROM PUBLIC, rewinder", "rewinder may not connect to the database postgres"},
		{"REVOKE CONNECT ON DATABASE postgres FROM pgha_monitor", "pgha_monitor may not connect to the database postgres"},
		{"REVOKE USAGE ON SCHEMA pg_catalog FROM PUBLIC, rewinder", "rewinder may not use the schema pg_catalog"},
		{"REVOKE EXECUTE ON FUNCTION pg_is_in_recovery() FROM PUBLIC, rewinder", "rewinder may not call pg_catalog.pg_is_in_recovery()"},
		// pgha's roles keep privileges that hardening revokes from PUBLIC.
		{"REVOKE EXECUTE ON FUNCTION pg_current_wal_insert_lsn(), current_setting(text) FROM PUBLIC", ""},
		{"ALTER ROLE pgha_monitor CREATEDB", "pgha_monitor has unnecessary privileges"},
		{"REVOKE pg_monitor FROM pgha_monitor", "pgha_monitor is not a member of pg_monitor"},
		{"ALTER ROLE pgha_monitor SET statement_timeout = 0", "pgha_monitor has different settings"},
		{"ALTER ROLE pgha_monitor RESET ALL", "pgha_monitor has different settings"},
	} {
		_, err := conn.Exec(t.Context(), c.change)
		must.Succeed(t, err)
		if got := drift(); got != c.want {
			t.Errorf("after %s the query finds %q, want %q", c.change, got, c.want)
		}
		for _, sql := range RoleSQL() {
			_, err := conn.Exec(t.Context(), sql)
			must.Succeed(t, err)
		}
		if got := drift(); got != "" {
			t.Errorf("after %s was put right the query finds %q", c.change, got)
		}
	}
	for _, sql := range RoleSQL() {
		_, err := conn.Exec(t.Context(), sql)
		must.Succeed(t, err)
	}
	for _, sql := range []string{
		"GRANT CONNECT ON DATABASE postgres TO PUBLIC", "GRANT USAGE ON SCHEMA pg_catalog TO PUBLIC",
		"GRANT EXECUTE ON FUNCTION pg_is_in_recovery(), pg_current_wal_insert_lsn(), current_setting(text) TO PUBLIC",
	} {
		_, err := conn.Exec(t.Context(), sql)
		must.Succeed(t, err)
	}
	var roles string
	must.Succeed(t, conn.QueryRow(t.Context(), `SELECT string_agg(format('%s %s %s %s', rolname, rolsuper, rolreplication, rolpassword IS NULL), '; ' ORDER BY rolname)
		FROM pg_authid WHERE rolname IN ('replicator', 'rewinder')`).Scan(&roles))
	if want := "replicator f t t; rewinder f t t"; roles != want {
		t.Errorf("roles are %q, want %q", roles, want)
	}
}
