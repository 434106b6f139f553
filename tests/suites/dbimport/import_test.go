//go:build full

package dbimport

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/traps"
)

const sourcePassword = "OnlyForTheImportSource"

// fixtureClient starts psql on a server that has the fixture.
type fixtureClient func(ctx context.Context, args ...string) *exec.Cmd

func (c fixtureClient) command(ctx context.Context, sql string) *exec.Cmd {
	cmd := c(ctx, "-XAtq", "-v", "ON_ERROR_STOP=1", "-d", clustertest.ExternalFixture.Session)
	cmd.Stdin = strings.NewReader(sql)
	return cmd
}

func (c fixtureClient) query(t *testing.T, sql string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := c.command(clustertest.Within(t, clustertest.Timeout), sql)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%.60s: %v: %s", sql, err, stderr.String())
	}
	return strings.TrimSpace(string(out))
}

// startSource starts a server with the fixture, and an administrator like that of a managed service.
func startSource(t *testing.T, h *lab.Host) fixtureClient {
	const dir = "/run/source" // each host has its own /run, but shares /var/lib/postgresql with the machine
	_, err := h.Run(t.Context(), "/usr/bin/install", "-d", "-o", "postgres", dir)
	clustertest.Must(t, err)
	installed, err := host.PostgresBinDirs()
	clustertest.Must(t, err)
	run := func(program string, args ...string) {
		_, err := h.RunAs(clustertest.Within(t, clustertest.Timeout), "postgres", filepath.Join(installed[0].BinDir, program), args...)
		clustertest.Must(t, err)
	}
	run("initdb", "--no-sync", "--encoding=UTF8", "--locale=C", dir)
	settings := "listen_addresses='*'\nwal_level=logical\nfsync=off\nunix_socket_directories='" + dir + "'\n"
	for _, s := range clustertest.FixtureSettings() {
		name, value, _ := strings.Cut(strings.TrimPrefix(s, "postgresql."), "=")
		settings += name + "='" + strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(value) + "'\n"
	}
	clustertest.Must(t, os.WriteFile(h.Path(dir+"/postgresql.auto.conf"), []byte(settings), 0o600))
	clustertest.Must(t, os.WriteFile(h.Path(dir+"/pg_hba.conf"), []byte("local all all trust\nhost all all all scram-sha-256\n"), 0o600))
	run("pg_ctl", "start", "-D", dir, "-l", dir+"/log")
	run("psql", "-h", dir, "-c", "CREATE ROLE admin LOGIN REPLICATION BYPASSRLS PASSWORD '"+sourcePassword+"'",
		"-c", "CREATE DATABASE "+pgx.Identifier{clustertest.ExternalFixture.Database}.Sanitize()+" OWNER admin")
	var psql fixtureClient = func(ctx context.Context, args ...string) *exec.Cmd {
		return h.CommandAs(ctx, "postgres", filepath.Join(installed[0].BinDir, "psql"), append(args, "-h", dir)...)
	}
	psql.query(t, traps.Objects+clustertest.ExternalFixture.Objects+"GRANT trapper TO admin")
	psql.query(t, `COMMIT PREPARED 'payment'; GRANT "o'brien ""the\owner""" TO admin;
		GRANT USAGE ON SCHEMA cron TO admin; GRANT SELECT ON ALL SEQUENCES IN SCHEMA cron TO admin; SET ROLE "o'brien ""the\owner""";
		INSERT INTO orders (customer, state) SELECT i % 100, 'new' FROM generate_series(1, 5000) i; CREATE TABLE counter AS SELECT 0 AS n`)
	return psql
}

func TestImport(t *testing.T) {
	r := clustertest.NewEmpty(t, bin)
	r.Setup(t, func(t *testing.T) {
		r.Settings = clustertest.FixtureSettings()
		r.Create(t, "--profile", "steady")
		clustertest.Must(t, r.AddHosts(t.Context(), "source"))
	})
	r.Scenario(t, "under_writes_with_failover", func(t *testing.T) { importUnderWrites(t, r) })
}

// rejectPassword changes the password on the source until the primary has stopped sending the old one.
func rejectPassword(t *testing.T, r *clustertest.Cluster, primary string, source fixtureClient) {
	source.query(t, "ALTER ROLE admin PASSWORD 'changed'; SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
	clustertest.AwaitTrue(t, "a login without the password", func() bool {
		_, err := r.Host(primary).Run(t.Context(), "/bin/grep", "-rq", "publisher.*no password supplied", "/var/log/pgha/postgres")
		return err == nil
	})
	failures, err := r.Host("source").Run(t.Context(), "/bin/grep", "-c", "password authentication failed", "/run/source/log")
	clustertest.Must(t, err)
	t.Logf("failed logins on the source: %s", failures)
	source.query(t, "ALTER ROLE admin PASSWORD '"+sourcePassword+"'")
}

func importUnderWrites(t *testing.T, r *clustertest.Cluster) {
	source := startSource(t, r.Host("source"))
	written := make(chan []byte, 1)
	go func() {
		out, _ := source.command(t.Context(), `SET application_name = writer; WITH c AS (UPDATE counter SET n = n + 1)
			INSERT INTO orders (customer, state, details) VALUES (1, 'new', '{"article": 7}') \watch 0.05`).CombinedOutput()
		written <- out
	}()
	first := r.AwaitHealthy(t).Leader
	second := clustertest.OtherDataNode(first)
	const file = "/run/source.url"
	clustertest.Must(t, os.WriteFile(r.Host(first).Path(file), fmt.Appendf(nil, "postgresql://admin:%s@%s/%s?sslmode=disable\n",
		sourcePassword, r.Addr("source"), url.PathEscape(clustertest.ExternalFixture.Database)), 0o600))
	check := r.MustRun(t, first, "import", "--from-file", file, "--check")
	if !strings.Contains(check, ".counter (") {
		t.Errorf("the check does not name the table without a key:\n%s", check)
	}
	plan := r.MustRun(t, first, "import", "--from-file", file, "--dry-run")
	r.MustRun(t, first, "import", "--from-file", file, "--yes")
	rejectPassword(t, r, first, source)
	r.MustRun(t, first, "import", "--from-file", file, "--yes")
	finish := []string{"import", "finish", "--yes"}
	r.MustFail(t, first, finish, "is still being written to")
	r.MustFail(t, second, finish, "run it on "+first)
	var imports []api.Import
	clustertest.Decode(t, r.MustRun(t, second, "import", "status", "--json"), &imports)
	if len(imports) != 1 || imports[0].TablesCopied != 5 {
		t.Errorf("got %+v, want one import with 5 copied tables", imports)
	}
	// The plan must admit what the traps record: PostgreSQL's tools load the rows as the superuser.
	if !strings.Contains(plan, "as this cluster's superuser") {
		t.Errorf("the plan does not say who runs the source's functions:\n%s", plan)
	}

	r.AwaitHealthy(t)
	clustertest.Must(t, r.PowerOff(first))
	r.AwaitStatus(t, second, "the failover", func(s api.Status) bool { return s.Leader == second })
	clustertest.Must(t, r.PowerOn(t.Context(), first))
	r.AwaitHealthy(t)
	if source.query(t, "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = 'writer'") != "t" {
		t.Fatalf("a write on the source failed: %s", strings.TrimSpace(string(<-written)))
	}
	r.MustRun(t, second, finish...)

	var target fixtureClient = func(ctx context.Context, args ...string) *exec.Cmd {
		return r.Host(second).Command(ctx, bin, append([]string{"psql"}, args...)...)
	}
	state := clustertest.ExternalFixture.State + `TABLE counter; TABLE "visitor's ""cart\items""";
		SELECT count(*) FROM pg_replication_slots WHERE slot_type = 'logical'`
	want := regexp.MustCompile(`subscription\|.*\n`).ReplaceAllString(source.query(t, state), "") // subscriptions are left out
	if got := target.query(t, state); got != want {
		safety.WrongRestoredData.Errorf(t, "the imported database has:\n%s\nthe source has:\n%s", got, want)
	}
	for _, h := range []string{first, second} {
		out, _ := r.Host(h).Run(t.Context(), "/bin/grep", "-rh", "-e", "pgha_import_", "-e", sourcePassword, "/var/log/pgha")
		if out == "" || strings.Contains(out+r.Stderr(h)+r.MustRun(t, h, "events"), sourcePassword) {
			t.Errorf("the logs and events of %s must mention the import, but not the password:\n%s", h, out)
		}
	}
}
