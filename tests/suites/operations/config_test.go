//go:build full

package operations

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/postgres"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// TestConfig changes settings under load. Invalid values must be rejected before they are stored, nodes must apply stored
// settings, and every change must be reversible.
func TestConfig(t *testing.T) {
	r := sharedRig(t)
	r.Setup(t, func(t *testing.T) { clustertest.Must(t, r.AddHosts(timeoutCtx(t, waitTimeout), "outside")) })
	r.Step(t, "parameters", r.testConfigParameters)
	r.Step(t, "refusals", r.testConfigValidation)
	r.Step(t, "clients and rules", r.testClientAccessRules)
	r.Step(t, "asynchronous and back", r.testAsyncReplication)
	r.Step(t, "restart", r.testConfigRestart)
	r.Scenario(t, "edit and roll back", func(t *testing.T) {
		r.ensureMaxConnections(t)
		r.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
			r.testConfigEditor(t, w)
			r.testConfigHistory(t, w)
		})
	})
	r.Scenario(t, "changes made outside pgha", func(t *testing.T) {
		r.ensureMaxConnections(t)
		r.UnderWrites(t, r.testExternalConfigChanges)
	})
	r.Step(t, "no PostgreSQL starts", r.testRollbackWithPostgresDown)
}

// ensureMaxConnections sets max_connections to 111, unless testConfigRestart has done so.
func (r *testRig) ensureMaxConnections(t *testing.T) {
	t.Helper()
	if r.showParameter(t, "n1", "max_connections") != "111" {
		r.MustRun(t, "n1", "config", "set", "--restart", "--yes", "postgresql.max_connections=111")
	}
}

// setConfig runs pgha config and returns the decoded result.
func (r *testRig) setConfig(t *testing.T, args ...string) api.SettingsResult {
	t.Helper()
	var out struct {
		Result api.SettingsResult `json:"result"`
	}
	if err := json.Unmarshal([]byte(r.MustRun(t, "n1", append([]string{"config"}, args...)...)), &out); err != nil {
		t.Fatal(err)
	}
	return out.Result
}

// showParameter runs SHOW on a node in a new session.
func (r *testRig) showParameter(t *testing.T, host, name string) string {
	t.Helper()
	return strings.TrimSpace(r.MustRun(t, "n1", "psql", "--node", host, "-XAtqc", "SHOW "+name))
}

func (r *testRig) checkParameter(t *testing.T, name string, want map[string]string) {
	t.Helper()
	for _, host := range []string{"n1", "n2"} {
		if got := r.showParameter(t, host, name); got != want[host] {
			t.Errorf("%s on %s is %s, want %s", name, host, got, want[host])
		}
	}
}

func onBothNodes(value string) map[string]string { return map[string]string{"n1": value, "n2": value} }

// configRows returns the rows of pgha config show for key.
func (r *testRig) configRows(t *testing.T, key string) []config.Value {
	t.Helper()
	var v api.SettingsView
	if err := json.Unmarshal([]byte(r.MustRun(t, "n2", "config", "show", "--all", "--json")), &v); err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(v.Values, func(x config.Value) bool { return x.Key != key })
}

func (r *testRig) testConfigParameters(t *testing.T, w *testbed.Writer) {
	autoTuned := r.showParameter(t, "n1", "work_mem")
	got := r.setConfig(t, "set", "--json", "postgresql.work_mem=9MB", "postgresql.datestyle=iso, dmy")
	history := r.settingsHistory(t)
	if got.Change != history[0].ID || len(got.Restart) > 0 || !slices.Equal(got.Taken, []string{"n1", "n2"}) {
		t.Errorf("%+v", got)
	}
	r.checkParameter(t, "work_mem", onBothNodes("9MB"))
	r.checkParameter(t, "DateStyle", onBothNodes("ISO, DMY"))
	if rows := r.configRows(t, "postgresql.DateStyle"); len(rows) != 1 || rows[0].Where != "cluster" || rows[0].Node != "" {
		t.Errorf("the parameter under PostgreSQL's own name: %+v", rows)
	}
	// pgha overrides these parameters in its own sessions.
	sessionParams := []string{"postgresql.search_path", "postgresql.tcp_keepalives_idle", "postgresql.statement_timeout"}
	r.setConfig(t, "set", "--json", sessionParams[0]+`="$user", public, app`, sessionParams[1]+"=60", sessionParams[2]+"=1h")
	if rows := r.configRows(t, sessionParams[0]); len(rows) != 1 || rows[0].Value != `"$user", public, app` {
		t.Errorf("the search path: %+v", rows)
	}
	r.setConfig(t, append([]string{"unset", "--json"}, sessionParams...)...)
	if rows := r.configRows(t, sessionParams[0]); len(rows) != 1 || rows[0].Value != `"$user", public` {
		t.Errorf("the search path without a setting: %+v", rows)
	}
	r.setConfig(t, "set", "--json", "--node", "n2", "postgresql.work_mem=10MB")
	r.checkParameter(t, "work_mem", map[string]string{"n1": "9MB", "n2": "10MB"})
	rows := r.configRows(t, "postgresql.work_mem")
	if len(rows) != 2 || rows[0].Where != "cluster" || rows[1].Where != "node n2" || rows[1].Value != "10MB" {
		t.Errorf("node-local and cluster-wide are not told apart: %+v", rows)
	}
	if again := r.setConfig(t, "set", "--json", "postgresql.work_mem=9MB"); again.Change != 0 || len(again.Diff) > 0 {
		t.Errorf("nothing was to change: %+v", again)
	}
	text := r.MustRun(t, "n1", "config", "unset", "--node", "n2", "postgresql.work_mem")
	if !strings.Contains(text, "To undo: pgha config rollback") || strings.Contains(text, "\nData: ") {
		t.Errorf("want the result without the whole status, got: %s", text)
	}
	r.setConfig(t, "unset", "--json", "postgresql.work_mem")
	r.checkParameter(t, "work_mem", onBothNodes(autoTuned))
	r.RequireNoClientErrors(t, w)
}

func (r *testRig) testConfigValidation(t *testing.T, w *testbed.Writer) {
	before := r.settingsHistory(t)
	for _, c := range []struct {
		args    []string
		wantErr []string
	}{
		{[]string{"postgresql.work_men=9MB"}, []string{`no parameter "work_men"`, "did you mean postgresql.work_mem"}},
		{[]string{"postgresql.work_mem=9XB"}, []string{`invalid value for parameter "work_mem"`, "Valid units"}},
		{[]string{"postgresql.work_mem=1kB"}, []string{"outside the valid range", "64"}},
		{[]string{"postgresql.wal_compression=maybe"}, []string{"wal_compression", "Available values"}},
		{[]string{"postgresql.listen_addresses=*"}, []string{"listen_addresses cannot be set", "fencing, HAProxy and Patroni rely on"}},
		{[]string{"postgresql.ssl_ciphers=x"}, []string{"ssl_ciphers cannot be set"}},
		{[]string{"postgresql.synchronous_commit=off"}, []string{"a failover loses", "async=on"}},
		{[]string{"postgresql.server_version=9"}, []string{"cannot be set"}},
		{[]string{"postgresql.shared_buffers=4TB"}, []string{"shared memory", "this host has"}},
		{[]string{"postgresql.shared_preload_libraries=nosuchlib"}, []string{"n1 refuses", `could not access file "nosuchlib"`}},
		{[]string{"postgresql.session_preload_libraries=nosuchlib"}, []string{"n1 refuses", `could not access file "nosuchlib"`}},
		{[]string{"postgresql.local_preload_libraries=auto_explain"},
			[]string{"n1 refuses", `could not access file "$libdir/plugins/auto_explain"`}},
		{[]string{"postgresql.max_connections=10"}, []string{"max_connections is 10", "25"}},
		{[]string{"postgresql.max_connections=4", "postgresql.superuser_reserved_connections=5"},
			[]string{"superuser_reserved_connections"}},
		{[]string{"postgresql.max_connections=0x64"}, []string{"whole number"}},
		{[]string{"--node", "n2", "postgresql.max_connections=99"}, []string{"the same on all nodes"}},
		{[]string{"--node", "n3", "postgresql.work_mem=9MB"}, []string{`no data node "n3"`, "n1, n2"}},
		{[]string{"--node", "n2", "profile=wide"}, []string{"whole cluster"}},
		{[]string{"profil=wide"}, []string{"did you mean profile"}},
		{[]string{"profile=slow"}, []string{"use one of fast, instant, steady, wide"}},
		{[]string{"clients="}, []string{"cannot be empty"}},
		{[]string{"clients=10.0.0.1/8"}, []string{"did you mean 10.0.0.0/8"}},
		{[]string{"hba+=host all all all trust"}, []string{"only hostssl"}},
		{[]string{"hba+=hostssl all all all trust"}, []string{"trust would let anybody in"}},
		// One invalid setting rejects the whole change.
		{[]string{"postgresql.work_mem=9MB", "postgresql.nosuch=1"}, []string{`no parameter "nosuch"`}},
	} {
		r.MustFail(t, "n1", append([]string{"config", "set"}, c.args...), c.wantErr...)
	}
	r.MustFail(t, "witness", []string{"config", "set", "postgresql.work_mem=9MB"}, "run it on n1 or n2")
	out := r.MustRun(t, "n1", "config", "set", "--dry-run", "postgresql.work_mem=9MB", "postgresql.max_connections=150")
	if !strings.Contains(out, "max_connections needs a restart of PostgreSQL on n1, n2") || !strings.Contains(out, "dry run") {
		t.Errorf("a dry run says %s", out)
	}
	for _, args := range [][]string{{"show"}, {"get", "postgresql.work_mem"}} {
		r.MustFail(t, "n1", append([]string{"config"}, append(args, "--node", "n9")...), `no data node "n9"`, "n1, n2")
	}
	if after := r.settingsHistory(t); len(after) != len(before) {
		t.Errorf("%d changes after refusals, %d before", len(after), len(before))
	}
	// A library that exists but cannot be loaded is detected only by the first session.
	const broken = "/var/lib/pgha/broken.so"
	for _, host := range []string{"n1", "n2"} {
		if err := os.WriteFile(r.Host(host).Path(broken), []byte("x"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	r.MustFail(t, "n1", []string{"config", "set", "postgresql.session_preload_libraries=" + broken}, "rejects all connections", broken)
	r.awaitConfigRow(t, "postgresql.session_preload_libraries", func(x config.Value) bool { return x.Node == "" && x.Value == "" })
	r.RequireNoClientErrors(t, w)
}

func (r *testRig) settingsHistory(t *testing.T) []cluster.SettingsChange {
	t.Helper()
	var h []cluster.SettingsChange
	if err := json.Unmarshal([]byte(r.MustRun(t, "witness", "config", "history", "-n", "0", "--json")), &h); err != nil {
		t.Fatal(err)
	}
	return h
}

// testConfigRestart checks that a parameter stays pending until a restart, and that config set --restart performs one.
func (r *testRig) testConfigRestart(t *testing.T, _ *testbed.Writer) {
	got := r.setConfig(t, "set", "--json", "postgresql.max_locks_per_transaction=320")
	if !slices.Equal(got.Restart, []string{"max_locks_per_transaction"}) || !slices.Equal(got.Pending, []string{"n1", "n2"}) {
		t.Errorf("%+v", got)
	}
	if rows := r.configRows(t, "postgresql.max_locks_per_transaction"); len(rows) != 1 ||
		rows[0].Value != "320" || !slices.Equal(rows[0].Restart, []string{"n1", "n2"}) {
		t.Errorf("before the restart: %+v", rows)
	}
	r.checkParameter(t, "max_locks_per_transaction", onBothNodes("256"))
	var out struct {
		Result  api.SettingsResult `json:"result"`
		Restart json.RawMessage    `json:"restart"`
		Status  api.Status         `json:"status"`
	}
	r.runJSON(t, &out, "n1", "config", "set", "--restart", "--yes", "--json", "postgresql.max_connections=111")
	if len(out.Result.Pending) != 2 || len(out.Restart) == 0 || out.Status.Leader == "" {
		t.Errorf("config set --restart --json says %+v", out)
	}
	r.checkParameter(t, "max_connections", onBothNodes("111"))
	r.checkParameter(t, "max_locks_per_transaction", onBothNodes("320"))
	if rows := r.configRows(t, "postgresql.max_connections"); len(rows) != 1 || rows[0].Where != "cluster" || len(rows[0].Restart) > 0 {
		t.Errorf("after the restart: %+v", rows)
	}
}

// extraIPv6Addr is a second address of n1, unknown to the cluster.
const extraIPv6Addr = "fd00:9::1"

// dialN1 tries to connect from host to HAProxy on n1.
func (r *testRig) dialN1(t *testing.T, host string) error {
	t.Helper()
	return r.dialHAProxy(t, host, r.Addr("n1"))
}

func (r *testRig) dialHAProxy(t *testing.T, host, addr string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	c, err := r.Host(host).Dial(ctx, "tcp", net.JoinHostPort(addr, "5432"))
	if err == nil {
		err = c.Close()
	}
	return err
}

func (r *testRig) testClientAccessRules(t *testing.T, w *testbed.Writer) {
	if err := r.dialN1(t, "outside"); err != nil {
		t.Fatalf("before the change: %v", err)
	}
	singleClient := "clients=" + lab.ClientAddr().String() + "/32"
	r.MustFail(t, "n1", []string{"config", "set", singleClient}, "cannot connect any more", "--yes")
	if err := r.dialN1(t, "outside"); err != nil {
		t.Fatalf("before it was confirmed: %v", err)
	}
	r.setConfig(t, "set", "--json", "--yes", singleClient)
	if r.dialN1(t, "outside") == nil {
		t.Error("a host outside of clients reaches the database")
	}
	// Clients may use IPv6 even though the cluster does not.
	for host, addr := range map[string]string{"n1": extraIPv6Addr, "outside": "fd00:9::2"} {
		if out, err := r.Host(host).Run(t.Context(), "ip", "address", "add", addr+"/64", "dev", "eth0", "nodad"); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	r.setConfig(t, "set", "--json", "--yes", "clients+="+r.Addr("outside")+"/32,fd00:9::/64")
	for _, addr := range []string{r.Addr("n1"), extraIPv6Addr} {
		if err := r.dialHAProxy(t, "outside", addr); err != nil {
			t.Errorf("a host that was let in, to %s: %v", addr, err)
		}
	}
	for _, host := range []string{"n1", "n2"} {
		data, err := os.ReadFile(r.dataFilePath(t, host, "pg_hba.conf"))
		if err != nil || !strings.Contains(string(data), "hostssl all all "+r.Addr("outside")+"/32 scram-sha-256") {
			t.Errorf("pg_hba.conf of %s does not follow (%v):\n%s", host, err, data)
		}
	}

	r.MustRun(t, "n1", "psql", "-XAtqc", "CREATE ROLE bob LOGIN PASSWORD '"+testbed.AppPassword+"'")
	if err := r.login(t, "bob"); err != nil {
		t.Fatalf("before the rule: %v", err)
	}
	rule := "hostssl all bob all reject"
	r.setConfig(t, "set", "--json", "--yes", "hba+="+rule)
	if err := r.login(t, "bob"); err == nil || !strings.Contains(err.Error(), "pg_hba.conf rejects") {
		t.Errorf("a login against the rule: %v", err)
	}
	// pgha's own roles cannot be locked out.
	r.setConfig(t, "set", "--json", "--yes", "hba+=hostssl all alice all reject;hostssl payroll all all reject")
	r.MustFail(t, "n1", []string{"config", "set", "--yes", "hba+=hostssl payroll anna all scram-sha-256"},
		`"hostssl payroll all all reject"`, "pgha config edit")
	r.MustFail(t, "n1", []string{"config", "set", "hba-=hostssl all carol all reject"}, "does not contain")
	r.setConfig(t, "set", "--json", "--yes", "hba-="+rule)
	if err := r.login(t, "bob"); err != nil {
		t.Errorf("after the rule was taken away: %v", err)
	}
	r.setConfig(t, "unset", "--json", "--yes", "hba")
	r.setConfig(t, "set", "--json", "--yes", "clients="+r.Lab.Subnet().String())
	r.RequireNoClientErrors(t, w)
}

// dataFilePath returns the path, as seen from the test process, of a file in the host's data directory.
func (r *testRig) dataFilePath(t *testing.T, host, name string) string {
	t.Helper()
	dir := strings.TrimSpace(r.MustRun(t, "n1", "psql", "--node", host, "-XAtqc", "SHOW data_directory"))
	return r.Host(host).Path(dir + "/" + name)
}

// login tries to connect as user through HAProxy on n1.
func (r *testRig) login(t *testing.T, user string) error {
	t.Helper()
	pool, err := r.CA("n1")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := testbed.AppConfig(r.Lab, pool, r.Addr("n1"), 5432)
	if err != nil {
		t.Fatal(err)
	}
	cfg.User = user
	conn, err := pgx.ConnectConfig(timeoutCtx(t, waitTimeout), cfg)
	if err == nil {
		err = conn.Close(timeoutCtx(t, waitTimeout))
	}
	return err
}

func (r *testRig) testAsyncReplication(t *testing.T, w *testbed.Writer) {
	r.setConfig(t, "set", "--json", "--yes", "async=on")
	s := r.AwaitStatus(t, "n1", "asynchronous replication", func(s api.Status) bool { return s.Promise.Mode == "async" && s.Leader != "" })
	if got := r.showParameter(t, s.Leader, "synchronous_standby_names"); got != "" && got != postgres.StandInSetting {
		t.Errorf("commits still wait for %s", got)
	}
	// Create a running replica that barely lags but does not stream. With the startup process frozen, the WAL receiver is not restarted.
	replica := clustertest.OtherDataNode(s.Leader)
	signal := func(process string, sig syscall.Signal) {
		t.Helper()
		n, err := r.Host(replica).SignalAll(func(p lab.Proc) bool {
			return p.Comm == "postgres" && strings.Contains(strings.Join(p.Cmdline, " "), process)
		}, sig)
		if err != nil || n != 1 {
			t.Fatalf("signal %d processes %s: %v", n, process, err)
		}
	}
	r.AwaitHealthy(t)
	signal(" startup ", syscall.SIGSTOP)
	signal(" walreceiver ", syscall.SIGTERM)
	r.AwaitStatus(t, "witness", "word that "+replica+" does not stream", func(s api.Status) bool {
		return s.Health == api.Degraded && s.Promise.AtRisk && !s.Survives && s.Conditions.On(replica).Has(api.CodeReplicaNotStreaming)
	})
	signal(" startup ", syscall.SIGCONT)
	r.AwaitHealthy(t)
	r.setConfig(t, "set", "--json", "async=off")
	r.AwaitStatus(t, "n1", "synchronous replication", func(s api.Status) bool {
		return s.Promise.Mode == "sync" && s.Promise.Holds
	})
	if got := r.showParameter(t, s.Leader, "synchronous_standby_names"); got != clustertest.OtherDataNode(s.Leader) &&
		got != `"`+clustertest.OtherDataNode(s.Leader)+`"` {
		t.Errorf("commits wait for %q, want %s", got, clustertest.OtherDataNode(s.Leader))
	}
	r.RequireNoClientErrors(t, w)
}

// testConfigEditor checks that the editor reopens with the error at the top until the text is valid.
func (r *testRig) testConfigEditor(t *testing.T, w *testbed.Writer) {
	script := `#!/bin/sh
if grep -q '^# ERROR: .*9XB' "$1"; then
	sed -i 's/9XB/9MB/' "$1"
else
	sed -i 's/^postgresql:$/postgresql:\n  maintenance_work_mem: 9XB\n  seq_page_cost: 1.50/' "$1"
fi
`
	if err := os.WriteFile(r.Host("n1").Path("/var/lib/pgha/editor"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	out, err := r.Host("n1").Command(timeoutCtx(t, waitTimeout), "/usr/bin/env", "EDITOR=/var/lib/pgha/editor", bin,
		"config", "edit", "--yes").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, want := range []string{"Valid units", "postgresql.maintenance_work_mem: (not set) -> 9MB",
		"postgresql.seq_page_cost: (not set) -> 1.50"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("it does not say %q: %s", want, out)
		}
	}
	r.checkParameter(t, "maintenance_work_mem", onBothNodes("9MB"))
	r.checkParameter(t, "seq_page_cost", onBothNodes("1.5"))
	out, err = r.Host("n1").Command(timeoutCtx(t, waitTimeout), "/usr/bin/env", "EDITOR=true", bin, "config", "edit").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "Nothing was changed") {
		t.Errorf("an editor that was left at once: %v: %s", err, out)
	}
	r.RequireNoClientErrors(t, w)
}

func (r *testRig) testConfigHistory(t *testing.T, w *testbed.Writer) {
	h := r.settingsHistory(t)
	last := h[0]
	if last.Actor != "root@n1" || !slices.Contains(last.What, "postgresql.seq_page_cost: (not set) -> 1.50") {
		t.Errorf("the last change: %+v", last)
	}
	if out := r.MustRun(t, "witness", "config", "diff"); !strings.Contains(out, "postgresql.maintenance_work_mem: (not set) -> 9MB") {
		t.Errorf("the difference to before the last change: %s", out)
	}
	if out := r.MustRun(t, "n2", "config", "diff", "1"); !strings.Contains(out, "postgresql.max_connections: (not set) -> 111") {
		t.Errorf("the difference to before change 1: %s", out)
	}
	r.MustFail(t, "n2", []string{"config", "rollback", "--yes", "9999"}, "there is no change 9999", "are kept")
	r.MustRun(t, "n2", "config", "rollback", "--yes", fmt.Sprint(last.ID))
	r.checkParameter(t, "seq_page_cost", onBothNodes("1"))
	if after := r.settingsHistory(t)[0]; after.ID != last.ID+1 || after.Actor != "root@n2" ||
		!slices.Contains(after.What, fmt.Sprintf("(back to before change %d)", last.ID)) {
		t.Errorf("the rollback in the history: %+v", after)
	}
	if out := r.MustRun(t, "n1", "config", "diff", fmt.Sprint(last.ID)); !strings.Contains(out, "as before change") {
		t.Errorf("after the rollback: %s", out)
	}
	r.RequireNoClientErrors(t, w)
}

// testExternalConfigChanges checks that settings changed outside pgha are reported and not overwritten.
func (r *testRig) testExternalConfigChanges(t *testing.T, w *testbed.Writer) {
	primary := r.AwaitHealthy(t).Leader
	r.MustRun(t, "n1", "psql", "--node", primary, "-XAtqc", "ALTER SYSTEM SET commit_delay = 7")
	r.MustRun(t, "n1", "psql", "--node", primary, "-XAtqc", "SELECT pg_reload_conf()")
	r.awaitConfigRow(t, "postgresql.commit_delay", func(x config.Value) bool {
		return x.Node == primary && x.Where == "not by pgha: ALTER SYSTEM" && x.Value == "7"
	})
	r.editPatroniConfig(t, "postgresql.parameters.max_connections=112", "postgresql.parameters.log_duration=on")
	r.setConfig(t, "set", "--json", "postgresql.commit_siblings=6") // an unrelated change
	for key, value := range map[string]string{"postgresql.max_connections": "112", "postgresql.log_duration": "on"} {
		r.awaitConfigRow(t, key, func(x config.Value) bool {
			return x.Node == "" && x.Where == "not by pgha: Patroni's configuration" && x.Value == value
		})
	}
	r.setConfig(t, "set", "--json", "postgresql.max_connections=111")
	r.awaitConfigRow(t, "postgresql.max_connections", func(x config.Value) bool { return x.Where == "cluster" && x.Value == "111" })

	// Restore the settings for later tests.
	r.MustRun(t, "n1", "psql", "--node", primary, "-XAtqc", "ALTER SYSTEM RESET commit_delay")
	r.editPatroniConfig(t, "postgresql.parameters.log_duration=null")
	r.RequireNoClientErrors(t, w)
}

// testRollbackWithPostgresDown rolls back a setting that prevents PostgreSQL from starting on any node.
func (r *testRig) testRollbackWithPostgresDown(t *testing.T, _ *testbed.Writer) {
	const library = "/var/lib/pgha/lost.so"
	found, err := filepath.Glob("/usr/lib/postgresql/*/lib/auto_explain.so")
	if err != nil || len(found) == 0 {
		t.Fatalf("no library of PostgreSQL's: %v", err)
	}
	data, err := os.ReadFile(found[0])
	if err != nil {
		t.Fatal(err)
	}
	hosts := []string{"n1", "n2"}
	for _, host := range hosts {
		if err := os.WriteFile(r.Host(host).Path(library), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	r.MustRun(t, "n1", "config", "set", "--restart", "--yes", "postgresql.shared_preload_libraries="+library,
		"postgresql.track_commit_timestamp=on")
	r.checkParameter(t, "track_commit_timestamp", onBothNodes("on"))
	change := r.settingsHistory(t)[0].ID
	for _, host := range hosts {
		if err := os.Remove(r.Host(host).Path(library)); err != nil {
			t.Fatal(err)
		}
	}
	primary := r.AwaitStatus(t, "n1", "a primary", func(s api.Status) bool { return s.Leader != "" }).Leader
	for _, host := range []string{clustertest.OtherDataNode(primary), primary} { // replica first, or it may take over
		if _, err := r.Host(host).SignalAll(func(p lab.Proc) bool { return p.Comm == "postgres" }, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
	etcd := r.EtcdClient(t, "n1")
	err = testbed.Until(timeoutCtx(t, waitTimeout), "nobody to lead", func() error {
		got, err := etcd.Get(timeoutCtx(t, waitTimeout), "/service/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
		if err == nil &&
			slices.ContainsFunc(got.Kvs, func(kv *mvccpb.KeyValue) bool { return strings.HasSuffix(string(kv.Key), "/leader") }) {
			err = errors.New("there is a leader")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	r.MustRun(t, "n1", "config", "rollback", "--yes", fmt.Sprint(change))
	r.AwaitHealthy(t)
	r.checkParameter(t, "track_commit_timestamp", onBothNodes("off"))
}

// editPatroniConfig changes Patroni's configuration directly, bypassing pgha.
func (r *testRig) editPatroniConfig(t *testing.T, values ...string) {
	t.Helper()
	args := []string{"-c", "/var/lib/pgha/patroni/patroni.yml", "edit-config", "--force"}
	for _, v := range values {
		args = append(args, "-s", v)
	}
	if _, err := r.Host("n1").Run(timeoutCtx(t, waitTimeout), "/usr/bin/patronictl", args...); err != nil {
		t.Fatal(err)
	}
}

func (r *testRig) awaitConfigRow(t *testing.T, key string, ok func(config.Value) bool) {
	t.Helper()
	err := testbed.Until(timeoutCtx(t, waitTimeout), key+" to be shown so", func() error {
		if rows := r.configRows(t, key); !slices.ContainsFunc(rows, ok) {
			return fmt.Errorf("it is %+v", rows)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
