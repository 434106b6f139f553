//go:build full && extended

package bootstrap

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"text/template"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/manual"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

const (
	balancerName   = "db.example.com"
	stockPassword  = "zalando" // of postgres, in the benchmark's patroni.yml
	superuserLogin = "user=postgres sslmode=disable password=" + stockPassword
	ownerLogin     = "user=app password=new-secret"
)

// patroniMove is a pair of hosts with the distribution's Patroni, etcd and HAProxy, and an application.
type patroniMove struct {
	*clustertest.Cluster
	env  map[string]map[string]string // each host's variables, including those that the manual asks for
	rows int                          // acknowledged inserts
}

// TestMoveFromPatroni follows the manual from Patroni to pgha and back, with an application that logs in as postgres.
func TestMoveFromPatroni(t *testing.T) {
	m := &patroniMove{Cluster: clustertest.NewEmpty(t, bin), env: map[string]map[string]string{}}
	clustertest.Must(t, m.AddHosts(timeoutCtx(t, time.Minute), "n1", "n2", "witness"))
	for _, host := range []string{"n1", "n2", "witness"} {
		m.configure(t, host)
	}
	defer m.explainFailure(t)
	m.startPatroni(t)
	m.prepare(t)
	m.replacePatroni(t)
	m.returnToPatroni(t)
}

func (m *patroniMove) startPatroni(t *testing.T) {
	m.follow(t, "start --no-block etcd", "n1", "n2")
	for _, host := range []string{"n1", "n2"} {
		m.follow(t, "start patroni", host)
		m.retry(t, host, "psql -U postgres -p 5442 -c 'SELECT 1'")
	}
	m.shell(t, "n1", "createdb -U postgres -p 5442 shop; psql -U postgres -p 5442 shop -c 'CREATE TABLE people (id serial PRIMARY KEY)'")
}

func (m *patroniMove) prepare(t *testing.T) {
	const dryRun, lockedOut = `--dry-run --adopt "$DIR"`, `stops working: user "postgres", database "shop"`
	session := m.connect(t, "n1", superuserLogin)
	plan := m.follow(t, dryRun, "n1")
	t.Log(plan)
	for _, want := range []string{lockedOut, "GET /lb on port 8405", balancerName, "passwords are removed: replicator"} {
		if !strings.Contains(plan, want) {
			t.Errorf("the dry run lacks %q", want)
		}
	}
	m.shell(t, "n1", "exec < <(yes new-secret)\n"+manual.Block(t, "change-owner.md", "createuser"))
	m.write(t, session)
	session = m.connect(t, "n1", ownerLogin)
	if plan := m.follow(t, dryRun, "n1"); strings.Contains(plan, lockedOut) || strings.Contains(plan, `stops working: user "app"`) {
		t.Errorf("the dry run still names the application:\n%s", plan)
	}
	m.write(t, session)
}

func (m *patroniMove) replacePatroni(t *testing.T) {
	m.follow(t, "pause --wait", "n1")
	m.follow(t, "stop patroni", "n2", "n1")
	m.follow(t, "stop etcd", "n2", "n1")
	// Without systemd, init stays in the foreground, so the test bed starts it.
	args := strings.Fields(m.shell(t, "n1", "echo "+manual.Block(t, "migration.md", `init --adopt "$DIR"`)))
	r, err := m.Init(timeoutCtx(t, 5*time.Minute), "n1", append(args[2:], "--profile", "wide")...)
	clustertest.Must(t, err)
	m.write(t, m.connect(t, "n1", ownerLogin))
	m.MustJoin(t, "n2", r.Data.Token)
	m.MustJoin(t, "witness", r.Witness.Token, "--witness")
	for _, host := range []string{"n2", "n1"} {
		m.AwaitHealthy(t)
		m.MustRun(t, host, "switchover", host)
		m.AwaitProbe(t, host, "/lb", http.StatusOK)
		m.write(t, m.connect(t, host, ownerLogin+" sslmode=verify-full sslrootcert="+m.Host(host).Path("/var/lib/pgha/pki/ca.crt")))
	}
	m.AwaitHealthy(t)
}

func (m *patroniMove) returnToPatroni(t *testing.T) {
	// A new HAProxy sends clients to a stopped server until its first check. With the old configuration, HAProxy 3.0 can leave them
	// without an answer when it marks that server down.
	const loginTimeout = " connect_timeout=10"
	m.follow(t, "pgha reset", "witness", "n2", "n1")
	m.follow(t, "roles-before-pgha.sql", "n1")
	m.follow(t, "start --no-block etcd", "n1", "n2")
	m.follow(t, "start patroni", "n1")
	m.retry(t, "n1", `patronictl -c "$CONFIG" list | grep 'old_n1.*stopped'`)
	m.follow(t, "resume --wait", "n1")
	m.write(t, m.connect(t, "n1", superuserLogin+loginTimeout))
	m.follow(t, "start patroni", "n2")
	m.retry(t, "n1", `patronictl -c "$CONFIG" list | grep old_n2`)
	m.follow(t, "reinit", "n1")
	m.write(t, m.connect(t, "n2", ownerLogin+loginTimeout))
	// The old replica needs its password and its rule in pg_hba.conf.
	m.retry(t, "n2", fmt.Sprintf("psql -U postgres -p 5442 shop -Atc 'SELECT count(*) FROM people' | grep -x %d", m.rows))
}

// explainFailure shows the old programs' logs, and the sockets and processes, which tell where a login hangs.
func (m *patroniMove) explainFailure(t *testing.T) {
	if !t.Failed() {
		return
	}
	for _, host := range []string{"n1", "n2"} {
		t.Logf("the old Patroni on %s:\n%s", host, m.shell(t, host, "tail -n 50 /var/log/pgha/old-patroni.log"))
		t.Logf("the old HAProxy on %s:\n%s", host, m.shell(t, host, "tail -n 50 /var/log/pgha/old-haproxy.log"))
		t.Logf("the sockets and processes of %s:\n%s", host, m.shell(t, host, "ss -tanp exclude time-wait; ps -eo pid,stat,wchan,args"))
	}
}

// configure writes the benchmark's configuration of Patroni and HAProxy, but without TLS and outside pgha's directories.
func (m *patroniMove) configure(t *testing.T, host string) {
	home, err := os.MkdirTemp("", "pgha-patroni-") // postgres cannot enter t.TempDir
	clustertest.Must(t, err)
	t.Cleanup(func() { clustertest.Must(t, os.Remove(home)) })
	client, peer := "http://"+m.Addr(host)+":2379", "http://"+m.Addr(host)+":2380"
	m.env[host] = map[string]string{
		"HOME": home, "PATH": home + ":/usr/sbin:/usr/bin", "PGHOST": m.Addr(host), "PGPORT": "5432", "PGPASSWORD": stockPassword,
		"DIR": home + "/data", "BIN": pgserver.Installed().BinDir, "CONFIG": home + "/patroni.yml",
		"CLIENTS": lab.Subnet().String(), "NAME": balancerName, "PROBE": lab.ClientAddr().String(),
		"CLUSTER": "stock", "REPLICA": "old_n2",
		"ETCD_NAME": host, "ETCD_LISTEN_CLIENT_URLS": client, "ETCD_ADVERTISE_CLIENT_URLS": client,
		"ETCD_LISTEN_PEER_URLS": peer, "ETCD_INITIAL_ADVERTISE_PEER_URLS": peer,
		"ETCD_INITIAL_CLUSTER": "n1=http://" + m.Addr("n1") + ":2380,n2=http://" + m.Addr("n2") + ":2380",
	}
	m.shell(t, host, `mount -t tmpfs tmpfs "$HOME"; install -d -o postgres "$HOME" /run/postgresql`)
	systemctl, err := os.ReadFile("testdata/systemctl.sh")
	clustertest.Must(t, err)
	files := map[string]string{
		"systemctl": string(systemctl),
		"pgha":      "#!/bin/sh\n" + `[ "$1" != init ] || set -- "$@" --no-service --address "$PGHOST"; exec '` + bin + `' "$@"`,
	}
	adapt := strings.NewReplacer("/var/lib/pgha/postgres", home+"/data", "    ssl", "    # ssl")
	timers := map[string]any{
		"TTL": 30, "LoopWait": 2, "RetryTimeout": 10, "PrimaryStartTimeout": 300, "Checks": "inter 3s fall 3 rise 2", "CheckTimeout": "5s",
	}
	for _, name := range []string{"patroni.yml", "haproxy.cfg"} {
		var text strings.Builder
		stock := template.Must(template.ParseFiles("../../tools/bench/stock/" + name)).Option("missingkey=error")
		clustertest.Must(t, stock.Execute(&text, map[string]any{
			"Name": "old_" + host, "Addr": m.Addr(host), "Subnet": lab.Subnet(), "BinDir": pgserver.Installed().BinDir,
			"Etcd": []string{m.Addr(host) + ":2379"}, "Nodes": map[string]string{"n1": m.Addr("n1"), "n2": m.Addr("n2")},
			"Timers": timers,
		}))
		files[name] = adapt.Replace(text.String())
	}
	for name, text := range files {
		clustertest.Must(t, os.WriteFile(m.Host(host).Path(filepath.Join(home, name)), []byte(text), 0o755))
	}
}

// follow runs the block of the manual that contains text on each host, and returns the last output.
func (m *patroniMove) follow(t *testing.T, text string, hosts ...string) (out string) {
	t.Helper()
	for _, host := range hosts {
		t.Logf("%s: %s", host, text)
		out = m.shell(t, host, manual.Block(t, "migration.md", text))
	}
	return out
}

func (m *patroniMove) shell(t *testing.T, host, script string) string {
	t.Helper()
	out, err := m.run(timeoutCtx(t, 5*time.Minute), host, script)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return out
}

func (m *patroniMove) retry(t *testing.T, host, script string) {
	t.Helper()
	ctx := timeoutCtx(t, 3*time.Minute)
	clustertest.Must(t, testbed.Until(ctx, script, func() error {
		if out, err := m.run(ctx, host, script); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}))
}

// run runs a script without a terminal, so that prompts read standard input.
func (m *patroniMove) run(ctx context.Context, host, script string) (string, error) {
	cmd := m.Host(host).Command(ctx, "setsid", "--wait", "bash", "-ec", "exec 2>&1; cd\n"+script)
	for name, value := range m.env[host] {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	return m.Host(host).Output(cmd)
}

// connect opens the application's session under the load balancer's name, which leads to host.
func (m *patroniMove) connect(t *testing.T, host, login string) (conn *pgx.Conn) {
	t.Helper()
	cfg, err := pgx.ParseConfig("port=5432 dbname=shop target_session_attrs=read-write host=" + balancerName + " " + login)
	clustertest.Must(t, err)
	cfg.DialFunc = m.Lab.Dial
	cfg.LookupFunc = func(context.Context, string) ([]string, error) { return []string{m.Addr(host)}, nil }
	ctx := timeoutCtx(t, 3*time.Minute)
	clustertest.Must(t, testbed.Until(ctx, "a login through "+host, func() error {
		conn, err = pgx.ConnectConfig(ctx, cfg)
		return err
	}))
	return conn
}

// write migrates the schema, adds a row, checks that the earlier rows exist, and closes the session.
func (m *patroniMove) write(t *testing.T, conn *pgx.Conn) {
	t.Helper()
	ctx := timeoutCtx(t, time.Minute)
	_, err := conn.Exec(ctx, fmt.Sprintf("ALTER TABLE people ADD c%d int; INSERT INTO people DEFAULT VALUES", m.rows))
	clustertest.Must(t, err)
	m.rows++
	var rows int
	clustertest.Must(t, conn.QueryRow(ctx, "SELECT count(*) FROM people").Scan(&rows))
	if rows != m.rows {
		safety.LostCommits.Errorf(t, "the application finds %d rows, want %d", rows, m.rows)
	}
	clustertest.Must(t, conn.Close(ctx))
}
