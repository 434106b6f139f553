//go:build full

package systemd_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/supervisor/confine"
	"pgha/systemd"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

// These scenarios run routine operations in the unit's sandbox and read each process's privileges from the kernel.

// testConfinement checks that the managed processes of both data nodes are confined as far as the machine allows.
func (cs *clusterSuite) testConfinement(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	for _, m := range waitHealthy(t, cs.machines()...).Members[:2] {
		if d := cmp.Diff(expectedConfinement(ctx, t, cs.n1), m.Confinement); d != "" {
			t.Errorf("children of %s (-want +got):\n%s", m.Name, d)
		}
		if len(m.Problems) > 0 {
			t.Errorf("problems of %s: %v", m.Name, m.Problems)
		}
	}
	for _, m := range []*machine.Machine{cs.n1, cs.witness} {
		if out, err := m.Run(ctx, "systemd-analyze", "security", "--no-pager", "pgha.service"); err != nil {
			t.Errorf("systemd-analyze security on %s: %v: %s", m.Name(), err, out)
		} else {
			t.Logf("%s: %s", m.Name(), out[strings.LastIndex(strings.TrimSpace(out), "\n")+1:])
		}
	}
	cs.checkProcessPrivileges(t)
}

// expectedConfinement returns the highest possible level for each managed process. If the machine's container forbids Landlock,
// HAProxy must report partial confinement. The probe runs as a service because the container's restrictions apply to services.
func expectedConfinement(ctx context.Context, t *testing.T, m *machine.Machine) map[string]confine.Level {
	t.Helper()
	want := map[string]confine.Level{"patroni": confine.Full, "haproxy": confine.Full, "postgresql": confine.Full}
	const probe = "import ctypes; print(ctypes.CDLL(None).syscall(444, None, 0, 1))"
	if abi := mustRun(ctx, t, m, "systemd-run", "--quiet", "--pipe", "--wait", "/usr/bin/python3", "-c", probe); abi == "-1" {
		t.Log("there is no landlock in the machines")
		want["haproxy"] = confine.Partial
	}
	return want
}

// wantPrivileges holds the /proc/PID/status values that docs/reference/sandbox.md guarantees for each process.
var wantPrivileges = map[string]map[string]string{
	"pgha": { // NET_ADMIN SETUID SETGID SETPCAP CHOWN FOWNER DAC_OVERRIDE KILL SYS_RESOURCE
		"Uid": "root", "CapBnd": "00000000010011eb", "CapEff": "00000000010011eb",
		"CapAmb": noCapabilities, "NoNewPrivs": "1", "Seccomp": "2",
	},
	"witness": {"Uid": "root", "CapBnd": "0000000000001000", "CapEff": "0000000000001000",
		"CapAmb": noCapabilities, "NoNewPrivs": "1", "Seccomp": "2"},
	"patroni": {"Uid": "postgres", "CapBnd": noCapabilities, "CapEff": noCapabilities,
		"CapAmb": noCapabilities, "NoNewPrivs": "1", "Seccomp": "2"},
	"postgres": {"Uid": "postgres", "CapBnd": noCapabilities, "CapEff": noCapabilities,
		"CapAmb": noCapabilities, "NoNewPrivs": "1", "Seccomp": "2"},
	"haproxy": {"Uid": "haproxy", "CapBnd": noCapabilities, "CapEff": noCapabilities,
		"CapAmb": noCapabilities, "NoNewPrivs": "1", "Seccomp": "2"},
}

const noCapabilities = "0000000000000000"

// coreSizeLimit names a limit in /proc/PID/limits.
const coreSizeLimit = "Max core file size"

func intersectCapabilities(t *testing.T, a, b string) string {
	t.Helper()
	x, err := strconv.ParseUint(a, 16, 64)
	if err != nil {
		t.Fatal(err)
	}
	y, err := strconv.ParseUint(b, 16, 64)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%016x", x&y)
}

// readPrivileges returns a process's privileges and core size limit, or nil if it has exited.
func readPrivileges(ctx context.Context, t *testing.T, m *machine.Machine, pid, user string) map[string]string {
	t.Helper()
	got := map[string]string{"Uid": user}
	status, err := m.Run(ctx, "cat", "/proc/"+pid+"/status", "/proc/"+pid+"/limits")
	if err != nil {
		if _, err := m.Run(ctx, "test", "!", "-e", "/proc/"+pid); err == nil {
			return nil
		}
		t.Fatalf("read process %s of %s: %v: %s", pid, m.Name(), err, status)
	}
	for line := range strings.Lines(status) {
		if limit, ok := strings.CutPrefix(line, coreSizeLimit); ok {
			got[coreSizeLimit] = strings.Join(strings.Fields(limit)[:2], " ")
		}
		if k, v, _ := strings.Cut(line, ":"); slices.Contains([]string{"CapBnd", "CapEff", "CapAmb", "NoNewPrivs", "Seccomp"}, k) {
			got[k] = strings.TrimSpace(v)
		}
	}
	return got
}

func (cs *clusterSuite) checkProcessPrivileges(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	seen := map[string]int{}
	for _, m := range []*machine.Machine{cs.n1, cs.n2, cs.witness} {
		// A test machine may have fewer capabilities than a real host.
		boundingSet := mustRun(ctx, t, m, "sh", "-c", "sed -n 's/^CapBnd:\t//p' /proc/1/status")
		for _, p := range listProcesses(ctx, t, m) {
			var name string
			switch {
			case strings.HasPrefix(p.args, installPath+" run"):
				name = "pgha"
				if m == cs.witness {
					name = "witness"
				}
			case strings.Contains(p.args, "patroni.yml"):
				name = "patroni"
			case strings.HasPrefix(p.args, "/usr/lib/postgresql/") && strings.Contains(p.args, postmasterOption),
				strings.HasPrefix(p.args, "postgres: ") && strings.Contains(p.args, "writer"):
				name = "postgres"
			case strings.HasPrefix(p.args, "/usr/sbin/haproxy"):
				name = "haproxy"
			default:
				continue
			}
			got := readPrivileges(ctx, t, m, p.pid, p.user)
			if got == nil {
				continue
			}
			seen[name]++
			want := maps.Clone(wantPrivileges[name])
			want[coreSizeLimit] = "0 0"
			for _, set := range []string{"CapBnd", "CapEff"} {
				want[set] = intersectCapabilities(t, want[set], boundingSet)
			}
			if d := cmp.Diff(want, got); d != "" {
				t.Errorf("%s of %s (-want +got):\n%s", p.args, m.Name(), d)
			}
		}
	}
	for name, minCount := range map[string]int{"pgha": 2, "witness": 1, "patroni": 2, "postgres": 4, "haproxy": 4} {
		if seen[name] < minCount {
			t.Errorf("looked at %d processes of %s, want %d", seen[name], name, minCount)
		}
	}
}

// runInSandbox runs a shell script with full root privileges in the daemon's mount namespace.
func runInSandbox(ctx context.Context, t *testing.T, m *machine.Machine, script string) (string, error) {
	t.Helper()
	return m.Run(ctx, "nsenter", "--target", unitProperty(ctx, t, m, "MainPID"), "--mount", "sh", "-c", script)
}

func (cs *clusterSuite) testFileAccess(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	readOnly := []string{"/usr/lib", "/usr/bin", "/etc", "/etc/systemd/system", "/boot",
		"/opt", "/var/lib/dpkg", "/var/cache", "/root", "/home", "/"}
	for _, m := range []*machine.Machine{cs.n1, cs.witness} {
		writable := []string{"/var/lib/pgha", "/run/pgha", "/var/log/pgha", "/etc/pgha", "/usr/local/bin"}
		if m == cs.witness {
			readOnly = append(readOnly, "/srv", "/var/lib/misc")
		} else {
			writable = append(writable, "/srv", "/tmp", "/dev/shm")
		}
		for _, dir := range readOnly {
			if out, err := runInSandbox(ctx, t, m, "touch "+dir+"/pgha-probe"); err == nil {
				t.Errorf("%s: %s can be written to from the sandbox %s", m.Name(), dir, out)
			}
		}
		for _, dir := range writable {
			if out, err := runInSandbox(ctx, t, m, "touch "+dir+"/pgha-probe && rm "+dir+"/pgha-probe"); err != nil {
				t.Errorf("%s: %s cannot be written to from the sandbox: %s", m.Name(), dir, out)
			}
		}
		mustRun(ctx, t, m, "sh", "-c", "echo secret >/root/pgha-probe")
		for _, script := range []string{"cat /root/pgha-probe", "echo 1 >/proc/sys/kernel/sysrq", "cat /dev/kmsg",
			"ls /sys/fs/cgroup/pgha-probe || mkdir /sys/fs/cgroup/pgha-probe"} {
			if out, err := runInSandbox(ctx, t, m, script); err == nil {
				t.Errorf("%s: %s: %s", m.Name(), script, out)
			}
		}
	}
}

func (cs *clusterSuite) execSQL(ctx context.Context, t *testing.T, statements ...string) string {
	t.Helper()
	args := []string{"pgha", "psql", "-X", "-A", "-t", "-v", "ON_ERROR_STOP=1"}
	for _, s := range statements {
		args = append(args, "-c", s)
	}
	return mustRun(ctx, t, cs.n1, args...)
}

// ensureStorage provides a cluster with a custom archive command, and the table "apart" in a tablespace.
func (cs *clusterSuite) ensureStorage(t *testing.T) {
	t.Helper()
	if cs.hasStorage {
		return
	}
	cs.ensureSettled(t)
	ctx := timeoutContext(t, 5*time.Minute)
	for _, m := range []*machine.Machine{cs.n1, cs.n2} {
		mustRun(ctx, t, m, "install", "--directory", "--owner=postgres", "/srv/space", "/srv/archive")
	}
	runLogged(ctx, t, cs.n1, 0, "pgha", "config", "set", "--yes", "--restart", "postgresql.archive_mode=on")
	runLogged(ctx, t, cs.n1, 0, "pgha", "config", "set", "--yes",
		`postgresql.archive_command=test ! -f /srv/archive/%f && cp %p /srv/archive/%f && /usr/bin/python3 -c "import ctypes, sqlite3" && cd /tmp && echo %f >>archived`)
	waitHealthy(t, cs.n1, cs.n2)
	cs.execSQL(ctx, t, "CREATE TABLESPACE space LOCATION '/srv/space'", "CREATE TABLE apart (n int) TABLESPACE space",
		"INSERT INTO apart SELECT generate_series(1, 100000)", "CHECKPOINT", "SELECT pg_switch_wal()")
	cs.hasStorage = true
}

func (cs *clusterSuite) testJITAndArchiving(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	jit := cs.execSQL(ctx, t, "SET jit_above_cost = 0; SET jit_inline_above_cost = 0; SET jit_optimize_above_cost = 0; EXPLAIN (ANALYZE) SELECT sum(n::numeric * n) FROM apart")
	if !strings.Contains(jit, "JIT:") {
		t.Errorf("no JIT:\n%s", jit)
	}
	err := testbed.Until(ctx, "a segment in the archive", func() error {
		for _, m := range []*machine.Machine{cs.n1, cs.n2} {
			if out, err := m.Run(ctx, "sh", "-c", "ls /srv/archive | grep -c 0000 && test -s /tmp/archived"); err == nil {
				t.Logf("%s has archived %s", m.Name(), strings.TrimSpace(out))
				return nil
			}
		}
		return fmt.Errorf("nothing is archived: %s", cs.execSQL(ctx, t, "SELECT * FROM pg_stat_archiver"))
	})
	if err != nil {
		t.Fatal(err)
	}
}

// testForbiddenCommands checks which commands a PostgreSQL superuser can run with COPY TO PROGRAM.
func (cs *clusterSuite) testForbiddenCommands(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	s := waitHealthy(t, cs.n1)
	primary := cs.n1
	if s.Leader == "n2" {
		primary = cs.n2
	}
	mustRun(ctx, t, primary, "sh", "-ec", "install --directory --owner=postgres /srv/archive; echo secret >/root/pgha-probe")
	canRun := func(command string) bool {
		_, err := primary.Run(ctx, "pgha", "psql", "-X", "-v", "ON_ERROR_STOP=1", "-c",
			"COPY (SELECT 1) TO PROGRAM 'cat >/dev/null; "+strings.ReplaceAll(command, "'", "''")+"'")
		return err == nil
	}
	for command, want := range map[string]bool{
		"true": true, "echo >/tmp/by-postgres": true, "echo >/srv/archive/by-postgres": true,
		"unshare --user true": false, "echo >/usr/lib/by-postgres": false, "cat /root/pgha-probe": false,
		"test -r /var/lib/pgha/pki/sealing.key": false,
		"python3 -c 'import ctypes; l = ctypes.CDLL(None, use_errno=True); exit(0 if l.ptrace(0, 0, 0, 0) == 0 else 1)'": false,
	} {
		if got := canRun(command); got != want {
			t.Errorf("%s: %t, want %t", command, got, want)
		}
	}
}

// testChildrenSurviveDaemon checks that managed processes outlive the daemon and keep their original mount namespace.
func (cs *clusterSuite) testChildrenSurviveDaemon(t *testing.T) {
	ctx := timeoutContext(t, 8*time.Minute)
	setProfile := func(name string) {
		t.Helper()
		runLogged(ctx, t, cs.n1, 0, "pgha", "config", "set", "--yes", "profile="+name)
		waitForSingleHAProxyWorker(ctx, t, cs.n1)
	}
	// Give the daemon time to return before a failover to n2 restarts PostgreSQL.
	setProfile("wide")
	before := managedPIDs(ctx, t, cs.n1)
	mustRun(ctx, t, cs.n1, "systemctl", "restart", "pgha")
	waitStatus(t, cs.n1, "healthy, and the primary to promise for long", func(s api.Status) bool {
		return s.Health == api.Healthy && s.Gate != nil && s.Gate.Promise >= 15*time.Second
	})
	mustRun(ctx, t, cs.n1, "systemctl", "kill", "--kill-whom=main", "--signal=KILL", "pgha")
	mustRun(ctx, t, cs.witness, "systemctl", "kill", "--kill-whom=main", "--signal=KILL", "pgha")
	waitHealthy(t, cs.n1, cs.witness)
	if d := cmp.Diff(before, managedPIDs(ctx, t, cs.n1)); d != "" {
		t.Errorf("processes (-before +after):\n%s", d)
	}
	cs.checkProcessPrivileges(t)
	cs.execSQL(ctx, t, "INSERT INTO apart SELECT generate_series(1, 1000)", "CHECKPOINT")
	setProfile("fast")
}

func (cs *clusterSuite) testBinaryUpgrade(t *testing.T) {
	ctx := timeoutContext(t, 8*time.Minute)
	next := buildNextVersion(ctx, t)
	if err := cs.n1.Copy(next, installPath+".dpkg-new"); err != nil {
		t.Fatal(err)
	}
	mustRun(ctx, t, cs.n1, "mv", installPath+".dpkg-new", installPath) // as a package installs it
	waitStatus(t, cs.witness, "to see what is installed", func(s api.Status) bool {
		return s.Conditions.Has(api.CodeUpgradePending)
	})
	before := managedPIDs(ctx, t, cs.n1)
	mustRun(ctx, t, cs.witness, "chown", "1000", installPath) // as scp and mv leave it
	runLogged(ctx, t, cs.n1, 0, "pgha", "upgrade", "--yes", "--allow-older")
	for _, m := range waitHealthy(t, cs.n1, cs.n2, cs.witness).Members {
		if m.Version != "v99.0.0" {
			t.Errorf("%s runs %s", m.Name, m.Version)
		}
	}
	if d := cmp.Diff(before, managedPIDs(ctx, t, cs.n1)); d != "" {
		t.Errorf("processes (-before +after):\n%s", d)
	}
	for _, m := range []*machine.Machine{cs.n1, cs.n2, cs.witness} {
		if out := mustRun(ctx, t, m, installPath, "version"); !strings.Contains(out, "v99.0.0") {
			t.Errorf("installed on %s: %s", m.Name(), out)
		}
		if out := mustRun(ctx, t, m, "sh", "-c", "ls -d /var/lib/pgha/exchange-* 2>/dev/null || true"); out != "" {
			t.Errorf("left on %s: %s", m.Name(), out)
		}
	}
	runLogged(ctx, t, cs.n1, 0, "pgha", "snapshot", "save", "/root/state.snap")
	mustRun(ctx, t, cs.n1, "test", "-s", "/root/state.snap")
}

// testPackageUpgrade checks that apt, which writes all over the host, runs outside the sandbox.
func (cs *clusterSuite) testPackageUpgrade(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	runLogged(ctx, t, cs.n1, 0, "pgha", "upgrade", "postgres", "--yes")
	for _, m := range []*machine.Machine{cs.n1, cs.n2} {
		if out := mustRun(ctx, t, m, "journalctl", "-q", "-o", "cat", "-u",
			"pgha-host-packages.service"); !strings.Contains(out, "packages") {
			t.Errorf("no unit upgraded the packages of %s: %s", m.Name(), out)
		}
		mustRun(ctx, t, m, "sh", "-c", "test ! -e /usr/sbin/policy-rc.d")
	}
	aptInstall(ctx, t, cs.n1, "--reinstall", "haproxy")
	waitStatus(t, cs.n1, "to see that a package was installed", func(s api.Status) bool {
		return clustertest.PendingPrograms(s, "n1") == "haproxy"
	})
	runLogged(ctx, t, cs.n1, 0, "pgha", "upgrade", "postgres", "--yes", "--no-download")
	waitHealthy(t, cs.n1, cs.n2)
}

// testUnitFileUpdated checks that another version's unit file is replaced, which also happens outside the sandbox.
func (cs *clusterSuite) testUnitFileUpdated(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	for _, m := range []*machine.Machine{cs.n1, cs.witness} {
		want := mustRun(ctx, t, m, "cat", systemd.UnitPath)
		mustRun(ctx, t, m, "sh", "-c", "sed -i /ProtectSystem/d "+systemd.UnitPath+" && systemctl daemon-reload && systemctl restart pgha")
		waitForUnitFile(ctx, t, m, func(text string) bool { return text == want })
	}
	waitHealthy(t, cs.n1, cs.n2, cs.witness)
}

// waitForUnitFile waits until ok accepts the unit file, and systemd has read it.
func waitForUnitFile(ctx context.Context, t *testing.T, m *machine.Machine, ok func(text string) bool) {
	t.Helper()
	err := testbed.Until(ctx, "the unit file to be renewed", func() error {
		if text := mustRun(ctx, t, m, "cat", systemd.UnitPath); !ok(text) {
			return fmt.Errorf("it is\n%s", text)
		}
		if unitProperty(ctx, t, m, "NeedDaemonReload") != "no" {
			return errors.New("systemd has not read it again")
		}
		return nil
	})
	if err != nil {
		t.Fatalf("%s: %v", m.Name(), err)
	}
}

// testSymlinkedDirectories enables the sandbox, as an upgrade would, on a node whose directories are symlinks to another disk. It
// also checks that a deleted log directory is recreated.
func (cs *clusterSuite) testSymlinkedDirectories(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	mustRun(ctx, t, cs.witness, "sh", "-c", "systemctl stop pgha && mkdir -p /big && mv /var/lib/pgha /big/lib && ln -s /big/lib /var/lib/pgha"+
		" && mv /big/lib/etcd /big/etcd && ln -s /big/etcd /big/lib/etcd && mv /var/log/pgha /big/log && ln -s /big/log /var/log/pgha"+
		" && chmod 0750 /big/etcd && sed -i -e /ProtectSystem/d -e '/^ReadWritePaths/d' "+
		systemd.UnitPath+" && systemctl daemon-reload && systemctl start pgha")
	waitHealthy(t, cs.n1, cs.witness)
	waitForUnitFile(ctx, t, cs.witness, func(text string) bool {
		return strings.Contains(text, "ReadWritePaths=-/big/etcd\n") && strings.Contains(text, "\nProtectSystem=strict\n")
	})
	mustRun(ctx, t, cs.witness, "systemctl", "restart", "pgha")
	mustRun(ctx, t, cs.n2, "sh", "-c", "systemctl stop pgha && rm -r /var/log/pgha && systemctl start pgha")
	waitHealthy(t, cs.n1, cs.n2, cs.witness)
	for dir, m := range map[string]*machine.Machine{"/big/etcd": cs.witness, "/big/log": cs.witness, "/var/log/pgha": cs.n2} {
		if out, err := runInSandbox(ctx, t, m,
			"test -s "+dir+"/pgha.log -o -d "+dir+"/member && touch "+dir+"/pgha-probe && rm "+dir+"/pgha-probe"); err != nil {
			t.Errorf("%s of %s is not in use, or cannot be written to from the sandbox: %s", dir, m.Name(), out)
		}
	}
	if out, err := runInSandbox(ctx, t, cs.witness, "touch /big/pgha-probe"); err == nil {
		t.Errorf("/big of the witness can be written to from the sandbox %s", out)
	}
}

// buildNextVersion builds pgha as v99.0.0 and returns the path.
func buildNextVersion(ctx context.Context, t *testing.T) string {
	t.Helper()
	next := filepath.Join(t.TempDir(), "pgha")
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-tags", "urfave_cli_no_docs", "-buildvcs=false",
		"-ldflags", "-s -w -X pgha/api.Version=v99.0.0", "-o", next, "pgha/cmd/pgha")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build: %v: %s", err, out)
	}
	return next
}
