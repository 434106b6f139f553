//go:build full

package systemd_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// installPath is where the quick start puts the binary.
const installPath = "/usr/local/bin/pgha"

// clusterSuite runs the start pages of the manual and later operations on three hosts.
type clusterSuite struct {
	net             *machine.Net
	n1, n2, witness *machine.Machine
	bootstrappedAt  time.Time // a lower bound
	writerBaseID    int64     // first row ID of the latest writer
	brokenRows      int       // the number of rows committed by the cases that break a host
	initFlags       []string

	// Preconditions that are already established on these machines.
	hasApp, settled, hasStorage bool
}

func TestQuickStart(t *testing.T) {
	cs := &clusterSuite{}
	runScenarios(t, cs.boot, []scenario{
		{"init and join", nil, cs.testInitAndJoin},
		{"clients", cs.ensureCluster, cs.testClientConnections},
		{"ports", cs.ensureCluster, cs.testPorts},
		{"unit properties", cs.ensureCluster, cs.testUnitProperties},
		{"automatic backups", cs.ensureCluster, cs.waitForAutomaticBackups},
		{"doctor", cs.ensureSettled, cs.testDoctor},
		{"restart in place and failed upgrades", cs.ensureSettled, cs.testReexecAndFailedUpgrades},
		{"daemon restarted or killed or frozen", cs.ensureSettled, cs.testDaemonRestarts},
		{"stop and start", cs.ensureSettled, cs.testStopAndStart},
		{"maintenance window", cs.ensureSettled, cs.testMaintenanceWindow},
		{"power cut of all", cs.ensureSettled, cs.testClusterPowerCut},
		{"broken file", cs.ensureSettled, cs.brokenScenario("file:/var/lib/pgha/pki/sealing.key:deleted:primary")},
		{"broken package", cs.ensureSettled, cs.brokenScenario("package:haproxy:deleted:replica")},
		{"broken port", cs.ensureSettled, cs.brokenScenario("port:api:occupied:witness")},
		{"broken role", cs.ensureSettled, cs.brokenScenario("role:replicator:nologin:replica")},
		{"process confinement", cs.ensureSettled, cs.testConfinement},
		{"file access", cs.ensureSettled, cs.testFileAccess},
		{"tablespace and archive and JIT", cs.ensureStorage, cs.testJITAndArchiving},
		{"forbidden commands", cs.ensureSettled, cs.testForbiddenCommands},
		{"children survive the daemon", cs.ensureStorage, cs.testChildrenSurviveDaemon},
		{"new pgha version", cs.ensureSettled, cs.testBinaryUpgrade},
		{"package upgrade", cs.ensureSettled, cs.testPackageUpgrade},
		{"unit file renewed", cs.ensureSettled, cs.testUnitFileUpdated},
		{"symlinked directories", cs.ensureSettled, cs.testSymlinkedDirectories},
		{"backups after another archiver", cs.ensureStorage, cs.testBackupsAfterOtherArchiver},
		{"connect and prepare for production", cs.ensureSettled, cs.testConnectAndProductionPages},
	})
}

func (cs *clusterSuite) boot(t *testing.T) []*machine.Machine {
	n := machine.NewNet(t)
	*cs = clusterSuite{net: n, n1: n.Boot(t, "n1"), n2: n.Boot(t, "n2"), witness: n.Boot(t, "witness")}
	// In all scenarios, n2 has a separate mount for PostgreSQL.
	mustRun(t.Context(), t, cs.n2, "sh", "-c", "mkdir -p /disk /var/lib/pgha/postgres && echo '/disk /var/lib/pgha/postgres none bind 0 0' >>/etc/fstab && systemctl daemon-reload && mount -a")
	return cs.machines()
}

// ensureCluster creates a healthy cluster if there is none.
func (cs *clusterSuite) ensureCluster(t *testing.T) {
	t.Helper()
	if !cs.bootstrappedAt.IsZero() {
		return
	}
	ctx := timeoutContext(t, 10*time.Minute)
	cs.bootstrappedAt = time.Now()
	for _, m := range cs.machines() {
		clustertest.Must(t, m.Copy(bin, installPath))
	}
	joins := cs.initFirstNode(ctx, t)
	runLogged(ctx, t, cs.n2, 0, nonInteractiveArgs(joins[0])...)
	runLogged(ctx, t, cs.witness, 0, nonInteractiveArgs(joins[1])...)
	waitHealthy(t, cs.machines()...)
}

// initFirstNode runs pgha init on n1 and returns the join commands for a data node and a witness.
func (cs *clusterSuite) initFirstNode(ctx context.Context, t *testing.T) []string {
	t.Helper()
	command := append([]string{"pgha", "init", "--yes"}, cs.initFlags...)
	return findJoinCommands(t, runLogged(ctx, t, cs.n1, 0, command...))
}

func findJoinCommands(t *testing.T, initOutput string) []string {
	t.Helper()
	joins := joinCommandPattern.FindAllString(initOutput, -1)
	if len(joins) != 2 || !strings.Contains(joins[1], "--witness") {
		t.Fatalf("init printed the join commands %q, want one for a data node and one for a witness", joins)
	}
	return joins
}

// ensureApp creates the application's user and database if they are missing.
func (cs *clusterSuite) ensureApp(t *testing.T) {
	t.Helper()
	if cs.hasApp {
		return
	}
	for _, args := range testbed.AppSetup() {
		mustRun(timeoutContext(t, 5*time.Minute), t, cs.n1, append([]string{"pgha"}, args...)...)
	}
	cs.hasApp = true
}

// ensureSettled provides a cluster with the application's database, and waits for the background
// work of a new cluster: the installation of pgBackRest, the first backups and HAProxy's reload.
func (cs *clusterSuite) ensureSettled(t *testing.T) {
	t.Helper()
	if cs.settled {
		return
	}
	cs.ensureCluster(t)
	cs.ensureApp(t)
	cs.waitForAutomaticBackups(t)
	for _, m := range []*machine.Machine{cs.n1, cs.n2} {
		waitForSingleHAProxyWorker(timeoutContext(t, 5*time.Minute), t, m)
	}
	cs.settled = true
}

func (cs *clusterSuite) machines() []*machine.Machine {
	return []*machine.Machine{cs.n1, cs.n2, cs.witness}
}

var joinCommandPattern = regexp.MustCompile(`pgha join .*`)

func (cs *clusterSuite) testInitAndJoin(t *testing.T) {
	ctx := timeoutContext(t, 10*time.Minute)
	cs.bootstrappedAt = time.Now()
	page := readStartPage(t, "install")
	checkDiskStep(ctx, t, page, cs.witness)
	const tmpPath = "/tmp/pgha" // as left by scp; the next boot deletes it
	clustertest.Must(t, cs.witness.Copy(bin, tmpPath))
	for _, m := range []*machine.Machine{cs.n1, cs.n2} {
		clustertest.Must(t, m.Copy(bin, "/root/pgha"))
		page.run(ctx, m, "install pgha")
	}
	joins := findJoinCommands(t, page.run(ctx, cs.n1, "pgha init", confirmation))
	checkInstalled(ctx, t, cs.n1)

	waitStatusCommand(ctx, t, cs.n1, api.Degraded)
	page.replace("join TOKEN", strings.TrimPrefix(joins[0], "pgha "), "join --witness TOKEN", strings.TrimPrefix(joins[1], "pgha "))
	page.run(ctx, cs.n2, "join TOKEN", confirmation)
	checkInstalled(ctx, t, cs.n2)

	before := mustRun(ctx, t, cs.witness, "dpkg-query", "--show")
	join := append([]string{tmpPath}, nonInteractiveArgs(joins[1])[1:]...)
	runLogged(ctx, t, cs.witness, 0, join...)
	if got := mustRun(ctx, t, cs.witness, "systemctl", "cat", "pgha"); !strings.Contains(got, "ExecStart="+installPath+" run") {
		t.Errorf("the unit of a program in /tmp:\n%s", got)
	}
	if after := mustRun(ctx, t, cs.witness, "dpkg-query", "--show"); after != before {
		t.Errorf("join --witness changed the packages (-before +after):\n%s", cmp.Diff(before, after))
	}

	// Init and join are idempotent for automation: a rerun only completes missing steps.
	mustRun(ctx, t, cs.witness, "systemctl", "disable", "--now", "pgha")
	for _, rerun := range []struct {
		host    *machine.Machine
		args    []string
		changed bool
	}{{cs.witness, join, true}, {cs.witness, join, false}, {cs.n2, nonInteractiveArgs(joins[0]), false},
		{cs.n1, []string{"pgha", "init", "--yes"}, false}} {
		if out := mustRun(ctx, t, rerun.host, append(rerun.args, "--json")...); !strings.Contains(out,
			fmt.Sprintf(`"changed": %t`, rerun.changed)) {
			t.Errorf("%s again on %s, want changed %t: %s", rerun.args[1], rerun.host.Name(), rerun.changed, out)
		}
	}
	page.run(ctx, cs.witness, "join --witness TOKEN")

	s := waitHealthy(t, cs.machines()...)
	if s.Leader != "n1" || !s.Promise.Holds || s.Promise.Mode != "sync" {
		t.Errorf("leader is %q, promise %+v; want n1, and a synchronous promise that holds", s.Leader, s.Promise)
	}
	for _, m := range cs.machines() {
		waitStatusCommand(ctx, t, m, api.Healthy)
	}
	checkStatusStep(ctx, t, page, cs.n1)
	page.run(ctx, cs.n1, "pgha page")
}

// nonInteractiveArgs splits a command line that pgha printed and adds --yes.
func nonInteractiveArgs(line string) []string {
	args := strings.Fields(line)
	return slices.Insert(args, 2, "--yes")
}

// checkInstalled verifies that the packages that pgha installed run no competing services, and that the installation left no
// other change behind.
func checkInstalled(ctx context.Context, t *testing.T, m *machine.Machine) {
	t.Helper()
	if out := mustRun(ctx, t, m, "pg_lsclusters", "--no-header"); out != "" {
		t.Errorf("the packages of %s made a PostgreSQL cluster: %s", m.Name(), out)
	}
	for _, unit := range []string{"postgresql.service", "patroni.service", "haproxy.service"} {
		if got := unitStates(ctx, t, m, unit); got != "masked inactive" {
			t.Errorf("%s on %s is %s, want masked and inactive", unit, m.Name(), got)
		}
	}
	// The node may still be installing pgBackRest.
	if err := testbed.Until(ctx, "the end of installations", func() error {
		_, err := m.Run(ctx, "sh", "-c", "! ls /usr/sbin/policy-rc.d*")
		return err
	}); err != nil {
		t.Errorf("policy-rc.d was left on %s: %v", m.Name(), err)
	}
}

// checkServicesNeverStarted verifies that installing the packages started none of their services.
func checkServicesNeverStarted(ctx context.Context, t *testing.T, m *machine.Machine) {
	t.Helper()
	if out := mustRun(ctx, t, m, "sh", "-c", "journalctl -q -o cat -u 'postgresql*' -u 'patroni*' -u haproxy | grep Start || true"); out != "" {
		t.Errorf("services of the distribution ran on %s:\n%s", m.Name(), out)
	}
}

// unitStates returns whether the unit is enabled, and whether it is active.
func unitStates(ctx context.Context, t *testing.T, m *machine.Machine, unit string) string {
	t.Helper()
	// The exit statuses only duplicate the output.
	return strings.Join(
		strings.Fields(mustRun(ctx, t, m, "sh", "-c", "systemctl is-enabled "+unit+"; systemctl is-active "+unit+" || true")), " ")
}

func (cs *clusterSuite) testClientConnections(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	cs.ensureApp(t)
	pool := certPool(t, cs.witness)
	for _, m := range []*machine.Machine{cs.n1, cs.n2} {
		for port, wantReplica := range map[uint16]bool{5432: false, 5433: true} {
			config, err := testbed.AppConfig(cs.net, pool, m.Addr(), port)
			if err != nil {
				t.Fatal(err)
			}
			config.ConnectTimeout = time.Minute
			err = testbed.Until(ctx, fmt.Sprintf("%s port %d to lead where it should", m.Name(), port), func() error {
				replica, err := connectsToReplica(ctx, config)
				switch {
				case err != nil:
					return testbed.Permanent(err)
				case replica == wantReplica:
					return nil
				case replica:
					return testbed.Permanent(errors.New("it leads to the replica"))
				}
				return errors.New("it leads to the primary, as long as HAProxy has noticed no replica")
			})
			if err != nil {
				t.Error(err)
				continue
			}
			config.TLSConfig = nil
			var plain *pgx.Conn
			if plain, err = pgx.ConnectConfig(ctx, config); err == nil || !strings.Contains(err.Error(), "no encryption") {
				t.Errorf("%s port %d without TLS: error %v, want a refusal by pg_hba.conf", m.Name(), port, err)
			}
			if plain != nil {
				_ = plain.Close(ctx)
			}
		}
		// Connect with a node's CA file.
		for mode, want := range map[string]string{"verify-full": "t", "disable": "no encryption"} {
			out, _ := cs.n2.Run(ctx, "env", "PGPASSWORD="+testbed.AppPassword, "psql", "-XAtc", "SELECT NOT pg_is_in_recovery()",
				fmt.Sprintf("host=%s user=%s dbname=%s sslmode=%s sslrootcert=%s", m.Addr(), testbed.AppUser, testbed.AppDatabase, mode,
					config.CAPath(config.DefaultPaths())))
			if !strings.Contains(out, want) {
				t.Errorf("psql with sslmode=%s through %s printed %q, want %q", mode, m.Name(), out, want)
			}
		}
	}
	web := &http.Client{Transport: &http.Transport{DialContext: cs.net.Dial, DisableKeepAlives: true}}
	for _, path := range []string{"/lb", "/lb/ro", "/rw", "/ro", "/live"} {
		err := testbed.Until(ctx, "the load balancer's probe "+path+" to say that it is up", func() error {
			res, err := web.Get("http://" + net.JoinHostPort(cs.n2.Addr(), "8405") + path)
			if err != nil {
				return testbed.Permanent(err)
			}
			defer func() { _ = res.Body.Close() }()
			if body, _ := io.ReadAll(res.Body); res.StatusCode != http.StatusOK {
				return fmt.Errorf("%s %s", res.Status, body)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
}

func connectsToReplica(ctx context.Context, config *pgx.ConnConfig) (replica bool, err error) {
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return false, err
	}
	err = conn.QueryRow(ctx, "SELECT pg_is_in_recovery()").Scan(&replica)
	return replica, errors.Join(err, conn.Close(ctx))
}

// testPorts probes every port of a node without a client certificate.
func (cs *clusterSuite) testPorts(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	for _, p := range []struct {
		port     string
		starttls bool
		client   bool   // hosts of the clients' network may connect
		local    bool   // only the host itself may connect
		cert     bool   // a client certificate is required
		plain    string // expected response to a member's plaintext request, if any
	}{
		{port: "5432", starttls: true, client: true},
		{port: "5433", starttls: true, client: true},
		{port: "5442", starttls: true},
		{port: "2379", cert: true, local: true},
		{port: "2380", cert: true},
		{port: "8008", cert: true},
		{port: "8404", client: true},
		{port: "8432", client: true, plain: "400 Bad Request"},
	} {
		// Connect from the bridge, which is the client network.
		dial, cancel := context.WithTimeout(ctx, 2*time.Second)
		conn, err := cs.net.Dial(dial, "tcp", net.JoinHostPort(cs.n1.Addr(), p.port))
		cancel()
		if err == nil {
			_ = conn.Close()
		}
		if (err == nil) != p.client {
			t.Errorf("port %s from a client: error %v, want it open: %t", p.port, err, p.client)
		}
		// Connect from a member, which the firewall admits, with only the CA certificate.
		from, addr := cs.witness, cs.n1.Addr()
		if p.local {
			if out, err := from.Run(ctx, "timeout", "2", "bash", "-c", "exec 3<>/dev/tcp/"+addr+"/"+p.port); err == nil {
				t.Errorf("port %s is open to other hosts: %s", p.port, out)
			}
			from, addr = cs.n1, "127.0.0.1"
		}
		// -ign_eof waits for the server to close, because a rejection arrives after the handshake.
		args := []string{"openssl", "s_client", "-ign_eof", "-connect", addr + ":" + p.port, "-verify_return_error",
			"-CAfile", config.CAPath(config.DefaultPaths()), "-verify_ip", addr}
		if p.starttls {
			args = append(args, "-starttls", "postgres")
		}
		script := "printf 'GET / HTTP/1.0\\r\\n\\r\\n' | " + strings.Join(args, " ")
		out, err := from.Run(ctx, "sh", "-c", script)
		if !strings.Contains(out, "Verify return code: 0 (ok)") && !strings.Contains(out, "Verification: OK") {
			t.Errorf("port %s: its certificate does not verify (%v):\n%s", p.port, err, out)
		}
		if refused := strings.Contains(out, "alert"); refused != p.cert {
			t.Errorf("port %s refuses who has no certificate: %t, want %t\n%s", p.port, refused, p.cert, out)
		}
		if p.starttls {
			continue // testClientConnections covers plaintext
		}
		out, _ = from.Run(ctx, "timeout", "5", "bash", "-c",
			"exec 3<>/dev/tcp/"+addr+"/"+p.port+"; printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3 | tr -d '\\0'")
		if strings.Contains(out, "200 OK") || !strings.Contains(out, p.plain) {
			t.Errorf("port %s answers plain text with %q, want %q", p.port, out, p.plain)
		}
	}
}

func (cs *clusterSuite) testUnitProperties(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	for _, m := range cs.machines() {
		got := map[string]string{}
		want := map[string]string{
			"Type": "notify", "KillMode": "process", "Restart": "always", "ActiveState": "active", "SubState": "running",
			"UnitFileState": "enabled", "WatchdogUSec": "5s", "Result": "success",
		}
		waitUnitRunning(ctx, t, m)
		for property := range want {
			got[property] = unitProperty(ctx, t, m, property)
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("unit on %s (-want +got):\n%s", m.Name(), d)
		}
		cs.checkRestartCount(ctx, t, m, 0)
	}
}

// waitUnitRunning waits until the daemon reports "running" to systemd. Peers see it as healthy slightly earlier.
func waitUnitRunning(ctx context.Context, t *testing.T, m *machine.Machine) {
	t.Helper()
	err := testbed.Until(ctx, "the daemon's word to systemd", func() error {
		if got := unitProperty(ctx, t, m, "StatusText"); got != "running" {
			return fmt.Errorf("it says %q", got)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// checkRestartCount verifies how often systemd has restarted pgha since the last manual start. It allows one extra restart for a
// known etcd bug: see etcdRaceMessage in lab/testbed.
func (cs *clusterSuite) checkRestartCount(ctx context.Context, t *testing.T, m *machine.Machine, want int) {
	t.Helper()
	got := unitProperty(ctx, t, m, "NRestarts")
	if got == fmt.Sprint(want) {
		return
	}
	_, err := m.Run(ctx, "journalctl", "-q", "-u", "pgha", fmt.Sprintf("--since=@%d", cs.bootstrappedAt.Unix()),
		"--grep", "error scanning unapplied entries")
	if err != nil || got != fmt.Sprint(want+1) {
		t.Errorf("systemd has restarted pgha on %s %s times, want %d", m.Name(), got, want)
	}
}

// testDoctor checks that pgha doctor finds no problem in a new cluster, although the sandbox hides much of each host, and that it
// repairs a disabled unit.
func (cs *clusterSuite) testDoctor(t *testing.T) {
	ctx := timeoutContext(t, 10*time.Minute)
	runDoctor := func(m *machine.Machine, args ...string) (r doctor.Report, err error) {
		// The exit status reflects the worst finding.
		out, _ := m.Run(ctx, append([]string{"pgha", "doctor", "--json"}, args...)...)
		return r, json.Unmarshal([]byte(out[max(0, strings.Index(out, "{")):]), &r)
	}
	for _, m := range cs.machines() {
		err := testbed.Until(ctx, "pgha doctor to find nothing", func() error {
			r, err := runDoctor(m)
			if problems := clustertest.SignificantFindings(r); err == nil && len(problems) > 0 {
				err = fmt.Errorf("%+v", problems)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
	out, _ := cs.n1.Run(ctx, "pgha", "doctor")
	t.Logf("root@n1:~# pgha doctor\n%s", out)
	_, verifyErr := cs.n1.Run(ctx, "pgha", "doctor", "--data") // the daemon reads the files inside its sandbox
	clustertest.Must(t, verifyErr)

	mustRun(ctx, t, cs.n2, "systemctl", "disable", "pgha")
	err := testbed.Until(ctx, "pgha doctor to see that the unit is disabled", func() error {
		r, err := runDoctor(cs.n2)
		if err == nil && !slices.ContainsFunc(r.Findings, func(f doctor.Finding) bool { return f.ID == "unit" }) {
			err = fmt.Errorf("it does not: %+v", r.Findings)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	err = testbed.Until(ctx, "pgha doctor --fix to enable the unit", func() error { // a single run may miss the problem
		r, err := runDoctor(cs.n2, "--fix", "--yes")
		if state := unitProperty(ctx, t, cs.n2, "UnitFileState"); state != "enabled" {
			err = errors.Join(fmt.Errorf("it is %s after %+v", state, r.Findings), err)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// startWriter starts an application that prefers the HAProxy of the first machine.
func (cs *clusterSuite) startWriter(t *testing.T, machines ...*machine.Machine) *testbed.Writer {
	t.Helper()
	var addrs []string
	for _, m := range machines {
		addrs = append(addrs, m.Addr())
	}
	cs.writerBaseID += 1 << 32
	w := testbed.NewWriter(t.Context(), cs.net, certPool(t, cs.witness), cs.writerBaseID, addrs...)
	t.Cleanup(func() { w.Stop() })
	cs.waitForAck(t, w)
	return w
}

func (cs *clusterSuite) waitForAck(t *testing.T, w *testbed.Writer) {
	t.Helper()
	owesWrites := func(ctx context.Context) bool {
		s, err := fetchStatus(ctx, cs.witness)
		return err == nil && testbed.OwesWrites(s)
	}
	if err := w.WaitRecovery(timeoutContext(t, 3*time.Minute), owesWrites); err != nil {
		t.Fatal(err)
	}
}

// checkNoClientErrors is stopAndVerifyWrites, but also fails on any client error.
func (cs *clusterSuite) checkNoClientErrors(t *testing.T, w *testbed.Writer) {
	t.Helper()
	w.WaitLateAttempts()
	for _, f := range testbed.Failed(cs.stopAndVerifyWrites(t, w)) {
		t.Errorf("a client saw an error at %s: %v", f.At.Format(time.TimeOnly), f.Err)
	}
}

// stopAndVerifyWrites stops the writer and verifies that no acknowledged commit is lost.
func (cs *clusterSuite) stopAndVerifyWrites(t *testing.T, w *testbed.Writer) (writes []testbed.Write) {
	t.Helper()
	writes = w.Stop()
	out := mustRun(timeoutContext(t, 5*time.Minute), t, cs.n1, "pgha", "psql", "-d", testbed.AppDatabase, "-XAtc",
		fmt.Sprintf("SELECT id FROM t WHERE id >= %d", cs.writerBaseID))
	present := map[string]bool{}
	for line := range strings.Lines(out) {
		present[strings.TrimSpace(line)] = true
	}
	var lost []int64
	for _, id := range testbed.Acked(writes) {
		if !present[fmt.Sprint(id)] {
			lost = append(lost, id)
		}
	}
	if len(lost) > 0 {
		safety.LostCommits.Errorf(t, "%d acknowledged commits are lost: %v", len(lost), lost)
	}
	gap, _, _ := testbed.LongestOutage(writes)
	t.Logf("%d writes, %d failed, the longest pause was %.1f s", len(writes), len(testbed.Failed(writes)), gap.Seconds())
	return writes
}

func (cs *clusterSuite) primaryAndReplica(t *testing.T) (primary, replica *machine.Machine) {
	t.Helper()
	if s := waitHealthy(t, cs.witness); s.Leader == cs.n2.Name() {
		return cs.n2, cs.n1
	}
	return cs.n1, cs.n2
}
