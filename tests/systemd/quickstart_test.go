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
	"pgha/internal/lab/testbed"
	"pgha/internal/model/config"
	"pgha/internal/ui/doctor"
	"pgha/tests/clustertest"
	"pgha/tests/safety"
	"pgha/tests/systemd/machine"
)

// program is where the quick start puts the binary.
const program = "/usr/local/bin/pgha"

// journey is the README's quick start, and what comes after it in the life of
// three hosts.
type journey struct {
	net       *machine.Net
	n1, n2, w *machine.Machine
	founded   time.Time // or somewhat earlier
	base      int64     // ids of the next writer

	// Preconditions that are already established on these machines.
	hasApp, settled, hasStorage bool
}

func TestQuickStart(t *testing.T) {
	j := &journey{}
	runScenarios(t, j.boot, []scenario{
		{"Ansible role", nil, j.byRole},
		{"cloud-init", nil, j.byCloudInit},
		{"init and join", nil, j.initAndJoin},
		{"clients", j.ensureCluster, j.clients},
		{"ports", j.ensureCluster, j.ports},
		{"unit properties", j.ensureCluster, j.unit},
		{"automatic backups", j.ensureCluster, j.firstBackups},
		{"doctor", j.ensureSettled, j.doctor},
		{"restart in place and failed upgrades", j.ensureSettled, j.upgrades},
		{"daemon restarted or killed or frozen", j.ensureSettled, j.restarts},
		{"stop and start", j.ensureSettled, j.stopAndStart},
		{"reboots", j.ensureSettled, j.reboots},
		{"power cut of the primary", j.ensureSettled, j.powerCut},
		{"power cut of all", j.ensureSettled, j.powerCutOfAll},
		{"process confinement", j.ensureSettled, j.confinement},
		{"file access", j.ensureSettled, j.files},
		{"tablespace and archive and JIT", j.ensureStorage, j.database},
		{"forbidden commands", j.ensureSettled, j.forbidden},
		{"children survive the daemon", j.ensureStorage, j.livesOn},
		{"new pgha version", j.ensureSettled, j.newVersion},
		{"package upgrade", j.ensureSettled, j.packages},
		{"unit file renewed", j.ensureSettled, j.unitFollows},
		{"symlinked directories", j.ensureSettled, j.elsewhere},
		{"backups after another archiver", j.ensureStorage, j.backups},
	})
}

func (j *journey) boot(t *testing.T) []*machine.Machine {
	n := machine.Network(t)
	*j = journey{net: n, n1: n.Boot(t, "n1"), n2: n.Boot(t, "n2"), w: n.Boot(t, "witness")}
	// One data node has a disk of its own for PostgreSQL, all along.
	must(t.Context(), t, j.n2, "sh", "-c", "mkdir -p /disk /var/lib/pgha/postgres && echo '/disk /var/lib/pgha/postgres none bind 0 0' >>/etc/fstab && systemctl daemon-reload && mount -a")
	return j.all()
}

// ensureCluster creates a healthy cluster if there is none.
func (j *journey) ensureCluster(t *testing.T) {
	t.Helper()
	if !j.founded.IsZero() {
		return
	}
	ctx := within(t, 10*time.Minute)
	j.founded = time.Now()
	for _, m := range j.all() {
		clustertest.Must(t, m.Copy(bin, program))
	}
	joins := j.initFirstNode(ctx, t)
	enter(ctx, t, j.n2, 0, typed(joins[0])...)
	enter(ctx, t, j.w, 0, typed(joins[1])...)
	waitHealthy(t, j.all()...)
}

// initFirstNode runs pgha init on n1 and returns the join commands for a data node and a witness.
func (j *journey) initFirstNode(ctx context.Context, t *testing.T) []string {
	t.Helper()
	joins := joinCommand.FindAllString(enter(ctx, t, j.n1, 0, "pgha", "init", "--yes"), -1)
	if len(joins) != 2 || !strings.Contains(joins[1], "--witness") {
		t.Fatalf("init printed the join commands %q, want one for a data node and one for a witness", joins)
	}
	return joins
}

// ensureApp creates the application's user and database if they are missing.
func (j *journey) ensureApp(t *testing.T) {
	t.Helper()
	if j.hasApp {
		return
	}
	for _, args := range testbed.AppSetup() {
		must(within(t, 5*time.Minute), t, j.n1, append([]string{"pgha"}, args...)...)
	}
	j.hasApp = true
}

// ensureSettled provides a cluster with the application's database, and waits for the background
// work of a new cluster: the installation of pgBackRest, the first backups and HAProxy's reload.
func (j *journey) ensureSettled(t *testing.T) {
	t.Helper()
	if j.settled {
		return
	}
	j.ensureCluster(t)
	j.ensureApp(t)
	j.firstBackups(t)
	for _, m := range []*machine.Machine{j.n1, j.n2} {
		oneWorker(within(t, 5*time.Minute), t, m)
	}
	j.settled = true
}

func (j *journey) all() []*machine.Machine { return []*machine.Machine{j.n1, j.n2, j.w} }

var joinCommand = regexp.MustCompile(`pgha join .*`)

func (j *journey) initAndJoin(t *testing.T) {
	ctx := within(t, 10*time.Minute)
	j.founded = time.Now()
	const passing = "/tmp/pgha" // where scp has left it: the next boot empties that
	for m, at := range map[*machine.Machine]string{j.n1: program, j.n2: program, j.w: passing} {
		if err := m.Copy(bin, at); err != nil {
			t.Fatal(err)
		}
	}
	joins := j.initFirstNode(ctx, t)
	checkInstalled(ctx, t, j.n1)

	statusSays(ctx, t, j.n1, api.Degraded)
	enter(ctx, t, j.n2, 0, typed(joins[0])...)
	checkInstalled(ctx, t, j.n2)

	before := must(ctx, t, j.w, "dpkg-query", "--show")
	join := append([]string{passing}, typed(joins[1])[1:]...)
	enter(ctx, t, j.w, 0, join...)
	if got := must(ctx, t, j.w, "systemctl", "cat", "pgha"); !strings.Contains(got, "ExecStart="+program+" run") {
		t.Errorf("the unit of a program in /tmp:\n%s", got)
	}
	if after := must(ctx, t, j.w, "dpkg-query", "--show"); after != before {
		t.Errorf("join --witness changed the packages (-before +after):\n%s", cmp.Diff(before, after))
	}

	// What automation repeats finishes what is missing, and is content with what is there.
	must(ctx, t, j.w, "systemctl", "disable", "--now", "pgha")
	for _, again := range []struct {
		on      *machine.Machine
		args    []string
		changed bool
	}{{j.w, join, true}, {j.w, join, false}, {j.n2, typed(joins[0]), false}, {j.n1, []string{"pgha", "init", "--yes"}, false}} {
		if out := must(ctx, t, again.on, append(again.args, "--json")...); !strings.Contains(out, fmt.Sprintf(`"changed": %t`, again.changed)) {
			t.Errorf("%s again on %s, want changed %t: %s", again.args[1], again.on.Name(), again.changed, out)
		}
	}

	s := waitHealthy(t, j.all()...)
	if s.Leader != "n1" || !s.Promise.Holds || s.Promise.Mode != "sync" {
		t.Errorf("leader is %q, promise %+v; want n1, and a synchronous promise that holds", s.Leader, s.Promise)
	}
	for _, m := range j.all() {
		statusSays(ctx, t, m, api.Healthy)
	}
}

// typed makes a command of a line that pgha printed, without its questions.
func typed(line string) []string {
	args := strings.Fields(line)
	return slices.Insert(args, 2, "--yes")
}

// checkInstalled sees to it that the packages which pgha has installed do not
// compete with it, and that the host is as it was otherwise.
func checkInstalled(ctx context.Context, t *testing.T, m *machine.Machine) {
	t.Helper()
	if out := must(ctx, t, m, "pg_lsclusters", "--no-header"); out != "" {
		t.Errorf("the packages of %s made a PostgreSQL cluster: %s", m.Name(), out)
	}
	for _, unit := range []string{"postgresql.service", "patroni.service", "haproxy.service"} {
		if got := unitStates(ctx, t, m, unit); got != "masked inactive" {
			t.Errorf("%s on %s is %s, want masked and inactive", unit, m.Name(), got)
		}
	}
	// The node may still install what its backups need.
	if err := testbed.Until(ctx, "the end of installations", func() error {
		_, err := m.Run(ctx, "sh", "-c", "! ls /usr/sbin/policy-rc.d*")
		return err
	}); err != nil {
		t.Errorf("policy-rc.d was left on %s: %v", m.Name(), err)
	}
}

// neverRan sees to it that no service of the packages was started when they were installed.
func neverRan(ctx context.Context, t *testing.T, m *machine.Machine) {
	t.Helper()
	if out := must(ctx, t, m, "sh", "-c", "journalctl -q -o cat -u 'postgresql*' -u 'patroni*' -u haproxy | grep Start || true"); out != "" {
		t.Errorf("services of the distribution ran on %s:\n%s", m.Name(), out)
	}
}

// unitStates returns whether the unit is enabled, and whether it is active.
func unitStates(ctx context.Context, t *testing.T, m *machine.Machine, unit string) string {
	t.Helper()
	// Exit statuses repeat what is printed.
	return strings.Join(strings.Fields(must(ctx, t, m, "sh", "-c", "systemctl is-enabled "+unit+"; systemctl is-active "+unit+" || true")), " ")
}

func (j *journey) clients(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	j.ensureApp(t)
	pool := certPool(t, j.w)
	for _, m := range []*machine.Machine{j.n1, j.n2} {
		for port, wantReplica := range map[uint16]bool{5432: false, 5433: true} {
			config, err := testbed.AppConfig(j.net, pool, m.Addr(), port)
			if err != nil {
				t.Fatal(err)
			}
			config.ConnectTimeout = time.Minute
			err = testbed.Until(ctx, fmt.Sprintf("%s port %d to lead where it should", m.Name(), port), func() error {
				replica, err := leadsToReplica(ctx, config)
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
		// As the README's client does it, with the CA file from a node.
		for mode, want := range map[string]string{"verify-full": "t", "disable": "no encryption"} {
			out, _ := j.n2.Run(ctx, "env", "PGPASSWORD="+testbed.AppPassword, "psql", "-XAtc", "SELECT NOT pg_is_in_recovery()",
				fmt.Sprintf("host=%s user=%s dbname=%s sslmode=%s sslrootcert=%s", m.Addr(), testbed.AppUser, testbed.AppDatabase, mode,
					config.CAPath(config.DefaultPaths())))
			if !strings.Contains(out, want) {
				t.Errorf("psql with sslmode=%s through %s printed %q, want %q", mode, m.Name(), out, want)
			}
		}
	}
	web := &http.Client{Transport: &http.Transport{DialContext: j.net.Dial, DisableKeepAlives: true}}
	for _, path := range []string{"/lb", "/lb/ro", "/rw", "/ro", "/live"} {
		err := testbed.Until(ctx, "the load balancer's probe "+path+" to say that it is up", func() error {
			res, err := web.Get("http://" + net.JoinHostPort(j.n2.Addr(), "8405") + path)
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

// leadsToReplica tells who answers a client.
func leadsToReplica(ctx context.Context, config *pgx.ConnConfig) (replica bool, err error) {
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return false, err
	}
	err = conn.QueryRow(ctx, "SELECT pg_is_in_recovery()").Scan(&replica)
	return replica, errors.Join(err, conn.Close(ctx))
}

// ports tries every port of a node as a stranger without a certificate would.
func (j *journey) ports(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	for _, p := range []struct {
		port     string
		starttls bool
		client   bool   // hosts of the clients' network may connect
		local    bool   // only the host itself may connect
		cert     bool   // a client certificate is asked for and needed
		plain    string // what a plain-text request from a member gets, "" for nothing at all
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
		// From the bridge, where clients are.
		dial, cancel := context.WithTimeout(ctx, 2*time.Second)
		conn, err := j.net.Dial(dial, "tcp", net.JoinHostPort(j.n1.Addr(), p.port))
		cancel()
		if err == nil {
			_ = conn.Close()
		}
		if (err == nil) != p.client {
			t.Errorf("port %s from a client: error %v, want it open: %t", p.port, err, p.client)
		}
		// From a member, whom the firewall lets through, with the public CA alone.
		from, addr := j.w, j.n1.Addr()
		if p.local {
			if out, err := from.Run(ctx, "timeout", "2", "bash", "-c", "exec 3<>/dev/tcp/"+addr+"/"+p.port); err == nil {
				t.Errorf("port %s is open to other hosts: %s", p.port, out)
			}
			from, addr = j.n1, "127.0.0.1"
		}
		// It stays until the server ends the connection: a refusal comes after the handshake.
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
			continue // clients tries it without TLS
		}
		out, _ = from.Run(ctx, "timeout", "5", "bash", "-c",
			"exec 3<>/dev/tcp/"+addr+"/"+p.port+"; printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3 | tr -d '\\0'")
		if strings.Contains(out, "200 OK") || !strings.Contains(out, p.plain) {
			t.Errorf("port %s answers plain text with %q, want %q", p.port, out, p.plain)
		}
	}
}

func (j *journey) unit(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	for _, m := range j.all() {
		got := map[string]string{}
		want := map[string]string{
			"Type": "notify", "KillMode": "process", "Restart": "always", "ActiveState": "active", "SubState": "running",
			"UnitFileState": "enabled", "WatchdogUSec": "5s", "Result": "success",
		}
		saysItRuns(ctx, t, m)
		for property := range want {
			got[property] = show(ctx, t, m, property)
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("unit on %s (-want +got):\n%s", m.Name(), d)
		}
		j.restarted(ctx, t, m, 0)
	}
}

// saysItRuns waits until the daemon has told systemd that it runs. Others find it well a moment before.
func saysItRuns(ctx context.Context, t *testing.T, m *machine.Machine) {
	t.Helper()
	err := testbed.Until(ctx, "the daemon's word to systemd", func() error {
		if got := show(ctx, t, m, "StatusText"); got != "running" {
			return fmt.Errorf("it says %q", got)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// restarted checks how often systemd has started pgha again since its last start by hand. It
// may be once more where etcd has ended by a fault of its own: see etcdRace in lab/testbed.
func (j *journey) restarted(ctx context.Context, t *testing.T, m *machine.Machine, want int) {
	t.Helper()
	got := show(ctx, t, m, "NRestarts")
	if got == fmt.Sprint(want) {
		return
	}
	_, err := m.Run(ctx, "journalctl", "-q", "-u", "pgha", fmt.Sprintf("--since=@%d", j.founded.Unix()), "--grep", "error scanning unapplied entries")
	if err != nil || got != fmt.Sprint(want+1) {
		t.Errorf("systemd has restarted pgha on %s %s times, want %d", m.Name(), got, want)
	}
}

// doctor finds nothing wrong with a new cluster, though the units' sandboxes hide
// much of the hosts, and mends a unit that is not enabled.
func (j *journey) doctor(t *testing.T) {
	ctx := within(t, 10*time.Minute)
	examine := func(m *machine.Machine, args ...string) (r doctor.Report, err error) {
		// Its exit status is that of the worst finding.
		out, _ := m.Run(ctx, append([]string{"pgha", "doctor", "--json"}, args...)...)
		return r, json.Unmarshal([]byte(out[max(0, strings.Index(out, "{")):]), &r)
	}
	for _, m := range j.all() {
		err := testbed.Until(ctx, "pgha doctor to find nothing", func() error {
			r, err := examine(m)
			if wrong := clustertest.SignificantFindings(r); err == nil && len(wrong) > 0 {
				err = fmt.Errorf("%+v", wrong)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
	out, _ := j.n1.Run(ctx, "pgha", "doctor")
	t.Logf("root@n1:~# pgha doctor\n%s", out)

	must(ctx, t, j.n2, "systemctl", "disable", "pgha")
	err := testbed.Until(ctx, "pgha doctor to see that the unit is disabled", func() error {
		r, err := examine(j.n2)
		if err == nil && !slices.ContainsFunc(r.Findings, func(f doctor.Finding) bool { return f.ID == "unit" }) {
			err = fmt.Errorf("it does not: %+v", r.Findings)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	err = testbed.Until(ctx, "pgha doctor --fix to enable the unit", func() error { // it mends what it sees, and may miss it once
		r, err := examine(j.n2, "--fix", "--yes")
		if state := show(ctx, t, j.n2, "UnitFileState"); state != "enabled" {
			err = errors.Join(fmt.Errorf("it is %s after %+v", state, r.Findings), err)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// writer starts an application that prefers the HAProxy of the first machine.
func (j *journey) writer(t *testing.T, machines ...*machine.Machine) *testbed.Writer {
	t.Helper()
	var addrs []string
	for _, m := range machines {
		addrs = append(addrs, m.Addr())
	}
	j.base += 1 << 32
	w := testbed.NewWriter(t.Context(), j.net, certPool(t, j.w), j.base, addrs...)
	t.Cleanup(func() { w.Stop() })
	j.ack(t, w)
	return w
}

func (j *journey) ack(t *testing.T, w *testbed.Writer) {
	t.Helper()
	if _, err := w.WaitAck(within(t, 3*time.Minute)); err != nil {
		t.Fatal(err)
	}
}

// unharmed sees to it that no client saw an error.
func (j *journey) unharmed(t *testing.T, w *testbed.Writer) {
	t.Helper()
	w.WaitLateAttempts()
	for _, f := range testbed.Failed(j.check(t, w)) {
		t.Errorf("a client saw an error at %s: %v", f.At.Format(time.TimeOnly), f.Err)
	}
}

// check stops the writer and looks for each of its acknowledged commits.
func (j *journey) check(t *testing.T, w *testbed.Writer) (writes []testbed.Write) {
	t.Helper()
	writes = w.Stop()
	out := must(within(t, 5*time.Minute), t, j.n1, "pgha", "psql", "-d", testbed.AppDatabase, "-XAtc",
		fmt.Sprintf("SELECT id FROM t WHERE id >= %d", j.base))
	have := map[string]bool{}
	for line := range strings.Lines(out) {
		have[strings.TrimSpace(line)] = true
	}
	var lost []int64
	for _, id := range testbed.Acked(writes) {
		if !have[fmt.Sprint(id)] {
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

// primary returns the machines of the primary and of the replica.
func (j *journey) primary(t *testing.T) (primary, replica *machine.Machine) {
	t.Helper()
	if s := waitHealthy(t, j.w); s.Leader == j.n2.Name() {
		return j.n2, j.n1
	}
	return j.n1, j.n2
}
