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
	"pgha/internal/lab/testbed"
	"pgha/supervisor/confine"
	"pgha/systemd"
	"pgha/tests/clustertest"
	"pgha/tests/systemd/machine"
)

// The steps below do in the unit's sandbox what an operator does, and read from the
// kernel what is left to each process.

// confinement: all that there is of it holds for the children of both data nodes.
func (j *journey) confinement(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	for _, m := range waitHealthy(t, j.all()...).Members[:2] {
		if d := cmp.Diff(levels(ctx, t, j.n1), m.Confinement); d != "" {
			t.Errorf("children of %s (-want +got):\n%s", m.Name, d)
		}
		if len(m.Problems) > 0 {
			t.Errorf("problems of %s: %v", m.Name, m.Problems)
		}
	}
	for _, m := range []*machine.Machine{j.n1, j.w} {
		if out, err := m.Run(ctx, "systemd-analyze", "security", "--no-pager", "pgha.service"); err != nil {
			t.Errorf("systemd-analyze security on %s: %v: %s", m.Name(), err, out)
		} else {
			t.Logf("%s: %s", m.Name(), out[strings.LastIndex(strings.TrimSpace(out), "\n")+1:])
		}
	}
	j.processes(t)
}

// levels is how far each child of a data node can be confined on a machine, whose own
// container may forbid landlock: HAProxy has to do without then, and say so. A service
// is asked, as that is what the container confines.
func levels(ctx context.Context, t *testing.T, m *machine.Machine) map[string]confine.Level {
	t.Helper()
	want := map[string]confine.Level{"patroni": confine.Full, "haproxy": confine.Full, "postgresql": confine.Full}
	const probe = "import ctypes; print(ctypes.CDLL(None).syscall(444, None, 0, 1))"
	if abi := must(ctx, t, m, "systemd-run", "--quiet", "--pipe", "--wait", "/usr/bin/python3", "-c", probe); abi == "-1" {
		t.Log("there is no landlock in the machines")
		want["haproxy"] = confine.Partial
	}
	return want
}

// table is what docs/sandbox.md promises: in /proc/PID/status of each process.
var table = map[string]map[string]string{
	"pgha": { // NET_ADMIN SETUID SETGID SETPCAP CHOWN FOWNER DAC_OVERRIDE KILL SYS_RESOURCE
		"Uid": "root", "CapBnd": "00000000010011eb", "CapEff": "00000000010011eb", "CapAmb": none, "NoNewPrivs": "1", "Seccomp": "2",
	},
	"witness":  {"Uid": "root", "CapBnd": "0000000000001000", "CapEff": "0000000000001000", "CapAmb": none, "NoNewPrivs": "1", "Seccomp": "2"},
	"patroni":  {"Uid": "postgres", "CapBnd": none, "CapEff": none, "CapAmb": none, "NoNewPrivs": "1", "Seccomp": "2"},
	"postgres": {"Uid": "postgres", "CapBnd": none, "CapEff": none, "CapAmb": none, "NoNewPrivs": "1", "Seccomp": "2"},
	"haproxy":  {"Uid": "haproxy", "CapBnd": none, "CapEff": none, "CapAmb": none, "NoNewPrivs": "1", "Seccomp": "2"},
}

const none = "0000000000000000"

// coreSize names a limit in /proc/PID/limits.
const coreSize = "Max core file size"

// common is what two sets of capabilities have in common.
func common(t *testing.T, a, b string) string {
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

// left reads what is left to a process, nil if it has ended.
func left(ctx context.Context, t *testing.T, m *machine.Machine, pid, user string) map[string]string {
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
		if limit, ok := strings.CutPrefix(line, coreSize); ok {
			got[coreSize] = strings.Join(strings.Fields(limit)[:2], " ")
		}
		if k, v, _ := strings.Cut(line, ":"); slices.Contains([]string{"CapBnd", "CapEff", "CapAmb", "NoNewPrivs", "Seccomp"}, k) {
			got[k] = strings.TrimSpace(v)
		}
	}
	return got
}

func (j *journey) processes(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	seen := map[string]int{}
	for _, m := range []*machine.Machine{j.n1, j.n2, j.w} {
		// A machine may have less than a host has.
		most := must(ctx, t, m, "sh", "-c", "sed -n 's/^CapBnd:\t//p' /proc/1/status")
		for _, p := range processes(ctx, t, m) {
			var name string
			switch {
			case strings.HasPrefix(p.args, program+" run"):
				name = "pgha"
				if m == j.w {
					name = "witness"
				}
			case strings.Contains(p.args, "patroni.yml"):
				name = "patroni"
			case strings.HasPrefix(p.args, "/usr/lib/postgresql/") && strings.Contains(p.args, "/bin/postgres -D"), strings.HasPrefix(p.args, "postgres: ") && strings.Contains(p.args, "writer"):
				name = "postgres"
			case strings.HasPrefix(p.args, "/usr/sbin/haproxy"):
				name = "haproxy"
			default:
				continue
			}
			got := left(ctx, t, m, p.pid, p.user)
			if got == nil {
				continue
			}
			seen[name]++
			want := maps.Clone(table[name])
			want[coreSize] = "0 0"
			for _, set := range []string{"CapBnd", "CapEff"} {
				want[set] = common(t, want[set], most)
			}
			if d := cmp.Diff(want, got); d != "" {
				t.Errorf("%s of %s (-want +got):\n%s", p.args, m.Name(), d)
			}
		}
	}
	for name, atLeast := range map[string]int{"pgha": 2, "witness": 1, "patroni": 2, "postgres": 4, "haproxy": 4} {
		if seen[name] < atLeast {
			t.Errorf("looked at %d processes of %s, want %d", seen[name], name, atLeast)
		}
	}
}

// in runs a shell command as root, with all that root may do, in the file system
// as the daemon sees it.
func in(ctx context.Context, t *testing.T, m *machine.Machine, script string) (string, error) {
	t.Helper()
	return m.Run(ctx, "nsenter", "--target", show(ctx, t, m, "MainPID"), "--mount", "sh", "-c", script)
}

func (j *journey) files(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	shut := []string{"/usr/lib", "/usr/bin", "/etc", "/etc/systemd/system", "/boot", "/opt", "/var/lib/dpkg", "/var/cache", "/root", "/home", "/"}
	for _, m := range []*machine.Machine{j.n1, j.w} {
		open := []string{"/var/lib/pgha", "/run/pgha", "/var/log/pgha", "/etc/pgha", "/usr/local/bin"}
		if m == j.w {
			shut = append(shut, "/srv", "/var/lib/misc")
		} else {
			open = append(open, "/srv", "/tmp", "/dev/shm")
		}
		for _, dir := range shut {
			if out, err := in(ctx, t, m, "touch "+dir+"/pgha-probe"); err == nil {
				t.Errorf("%s: %s can be written to from the sandbox %s", m.Name(), dir, out)
			}
		}
		for _, dir := range open {
			if out, err := in(ctx, t, m, "touch "+dir+"/pgha-probe && rm "+dir+"/pgha-probe"); err != nil {
				t.Errorf("%s: %s cannot be written to from the sandbox: %s", m.Name(), dir, out)
			}
		}
		must(ctx, t, m, "sh", "-c", "echo secret >/root/pgha-probe")
		for _, script := range []string{"cat /root/pgha-probe", "echo 1 >/proc/sys/kernel/sysrq", "cat /dev/kmsg", "ls /sys/fs/cgroup/pgha-probe || mkdir /sys/fs/cgroup/pgha-probe"} {
			if out, err := in(ctx, t, m, script); err == nil {
				t.Errorf("%s: %s: %s", m.Name(), script, out)
			}
		}
	}
}

func (j *journey) sql(ctx context.Context, t *testing.T, statements ...string) string {
	t.Helper()
	args := []string{"pgha", "psql", "-X", "-A", "-t", "-v", "ON_ERROR_STOP=1"}
	for _, s := range statements {
		args = append(args, "-c", s)
	}
	return must(ctx, t, j.n1, args...)
}

// ensureStorage provides a cluster with a custom archive command, and the table "apart" in a tablespace.
func (j *journey) ensureStorage(t *testing.T) {
	t.Helper()
	if j.hasStorage {
		return
	}
	j.ensureSettled(t)
	ctx := within(t, 5*time.Minute)
	for _, m := range []*machine.Machine{j.n1, j.n2} {
		must(ctx, t, m, "install", "--directory", "--owner=postgres", "/srv/space", "/srv/archive")
	}
	enter(ctx, t, j.n1, 0, "pgha", "config", "set", "--yes", "--restart", "postgresql.archive_mode=on")
	enter(ctx, t, j.n1, 0, "pgha", "config", "set", "--yes",
		`postgresql.archive_command=test ! -f /srv/archive/%f && cp %p /srv/archive/%f && /usr/bin/python3 -c "import ctypes, sqlite3" && cd /tmp && echo %f >>archived`)
	waitHealthy(t, j.n1, j.n2)
	j.sql(ctx, t, "CREATE TABLESPACE space LOCATION '/srv/space'", "CREATE TABLE apart (n int) TABLESPACE space",
		"INSERT INTO apart SELECT generate_series(1, 100000)", "CHECKPOINT", "SELECT pg_switch_wal()")
	j.hasStorage = true
}

func (j *journey) database(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	jit := j.sql(ctx, t, "SET jit_above_cost = 0; SET jit_inline_above_cost = 0; SET jit_optimize_above_cost = 0; EXPLAIN (ANALYZE) SELECT sum(n::numeric * n) FROM apart")
	if !strings.Contains(jit, "JIT:") {
		t.Errorf("no JIT:\n%s", jit)
	}
	err := testbed.Until(ctx, "a segment in the archive", func() error {
		for _, m := range []*machine.Machine{j.n1, j.n2} {
			if out, err := m.Run(ctx, "sh", "-c", "ls /srv/archive | grep -c 0000 && test -s /tmp/archived"); err == nil {
				t.Logf("%s has archived %s", m.Name(), strings.TrimSpace(out))
				return nil
			}
		}
		return fmt.Errorf("nothing is archived: %s", j.sql(ctx, t, "SELECT * FROM pg_stat_archiver"))
	})
	if err != nil {
		t.Fatal(err)
	}
}

// forbidden has PostgreSQL, as its superuser, run programs.
func (j *journey) forbidden(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	s := waitHealthy(t, j.n1)
	primary := j.n1
	if s.Leader == "n2" {
		primary = j.n2
	}
	must(ctx, t, primary, "sh", "-ec", "install --directory --owner=postgres /srv/archive; echo secret >/root/pgha-probe")
	runs := func(command string) bool {
		_, err := primary.Run(ctx, "pgha", "psql", "-X", "-v", "ON_ERROR_STOP=1", "-c", "COPY (SELECT 1) TO PROGRAM 'cat >/dev/null; "+strings.ReplaceAll(command, "'", "''")+"'")
		return err == nil
	}
	for command, want := range map[string]bool{
		"true": true, "echo >/tmp/by-postgres": true, "echo >/srv/archive/by-postgres": true,
		"unshare --user true": false, "echo >/usr/lib/by-postgres": false, "cat /root/pgha-probe": false, "test -r /var/lib/pgha/pki/sealing.key": false,
		"python3 -c 'import ctypes; l = ctypes.CDLL(None, use_errno=True); exit(0 if l.ptrace(0, 0, 0, 0) == 0 else 1)'": false,
	} {
		if got := runs(command); got != want {
			t.Errorf("%s: %t, want %t", command, got, want)
		}
	}
}

// livesOn: what pgha has started goes on without it, in the view that it was started
// with.
func (j *journey) livesOn(t *testing.T) {
	ctx := within(t, 8*time.Minute)
	profile := func(name string) {
		t.Helper()
		enter(ctx, t, j.n1, 0, "pgha", "config", "set", "--yes", "profile="+name)
		oneWorker(ctx, t, j.n1)
	}
	// With time for its daemon to come back before n2 takes over, and PostgreSQL starts anew.
	profile("wide")
	before := children(ctx, t, j.n1)
	must(ctx, t, j.n1, "systemctl", "restart", "pgha")
	waitStatus(t, j.n1, "healthy, and the primary to promise for long", func(s api.Status) bool {
		return s.Health == api.Healthy && s.Gate != nil && s.Gate.Promise >= 15*time.Second
	})
	must(ctx, t, j.n1, "systemctl", "kill", "--kill-whom=main", "--signal=KILL", "pgha")
	must(ctx, t, j.w, "systemctl", "kill", "--kill-whom=main", "--signal=KILL", "pgha")
	waitHealthy(t, j.n1, j.w)
	if d := cmp.Diff(before, children(ctx, t, j.n1)); d != "" {
		t.Errorf("processes (-before +after):\n%s", d)
	}
	j.processes(t)
	j.sql(ctx, t, "INSERT INTO apart SELECT generate_series(1, 1000)", "CHECKPOINT")
	profile("fast")
}

func (j *journey) newVersion(t *testing.T) {
	ctx := within(t, 8*time.Minute)
	next := filepath.Join(t.TempDir(), "pgha")
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-tags", "urfave_cli_no_docs", "-buildvcs=false", "-ldflags", "-s -w -X pgha/api.Version=v99.0.0", "-o", next, "pgha/cmd/pgha")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build: %v: %s", err, out)
	}
	if err := j.n1.Copy(next, program+".dpkg-new"); err != nil {
		t.Fatal(err)
	}
	must(ctx, t, j.n1, "mv", program+".dpkg-new", program) // as a package installs it
	waitStatus(t, j.w, "to see what is installed", func(s api.Status) bool {
		return s.Conditions.Has(api.CodeUpgradePending)
	})
	before := children(ctx, t, j.n1)
	must(ctx, t, j.w, "chown", "1000", program) // as scp and mv leave it
	enter(ctx, t, j.n1, 0, "pgha", "upgrade", "--yes", "--allow-older")
	for _, m := range waitHealthy(t, j.n1, j.n2, j.w).Members {
		if m.Version != "v99.0.0" {
			t.Errorf("%s runs %s", m.Name, m.Version)
		}
	}
	if d := cmp.Diff(before, children(ctx, t, j.n1)); d != "" {
		t.Errorf("processes (-before +after):\n%s", d)
	}
	for _, m := range []*machine.Machine{j.n1, j.n2, j.w} {
		if out := must(ctx, t, m, program, "version"); !strings.Contains(out, "v99.0.0") {
			t.Errorf("installed on %s: %s", m.Name(), out)
		}
		if out := must(ctx, t, m, "sh", "-c", "ls -d /var/lib/pgha/exchange-* 2>/dev/null || true"); out != "" {
			t.Errorf("left on %s: %s", m.Name(), out)
		}
	}
	enter(ctx, t, j.n1, 0, "pgha", "snapshot", "save", "/root/state.snap")
	must(ctx, t, j.n1, "test", "-s", "/root/state.snap")
}

// packages: apt writes all over the host, and so runs outside of the sandbox.
func (j *journey) packages(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	enter(ctx, t, j.n1, 0, "pgha", "upgrade", "postgres", "--yes")
	for _, m := range []*machine.Machine{j.n1, j.n2} {
		if out := must(ctx, t, m, "journalctl", "-q", "-o", "cat", "-u", "pgha-host-packages.service"); !strings.Contains(out, "packages") {
			t.Errorf("no unit upgraded the packages of %s: %s", m.Name(), out)
		}
		must(ctx, t, m, "sh", "-c", "test ! -e /usr/sbin/policy-rc.d")
	}
	aptInstall(ctx, t, j.n1, "--reinstall", "haproxy")
	waitStatus(t, j.n1, "to see that a package was installed", func(s api.Status) bool {
		return clustertest.PendingPrograms(s, "n1") == "haproxy"
	})
	enter(ctx, t, j.n1, 0, "pgha", "upgrade", "postgres", "--yes", "--no-download")
	waitHealthy(t, j.n1, j.n2)
}

// unitFollows: a unit file of another version is replaced, from outside of the
// sandbox too.
func (j *journey) unitFollows(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	for _, m := range []*machine.Machine{j.n1, j.w} {
		want := must(ctx, t, m, "cat", systemd.UnitPath)
		must(ctx, t, m, "sh", "-c", "sed -i /ProtectSystem/d "+systemd.UnitPath+" && systemctl daemon-reload && systemctl restart pgha")
		unitRenewed(ctx, t, m, func(text string) bool { return text == want })
	}
	waitHealthy(t, j.n1, j.n2, j.w)
}

// unitRenewed waits until ok accepts the unit file, and systemd has read it.
func unitRenewed(ctx context.Context, t *testing.T, m *machine.Machine, ok func(text string) bool) {
	t.Helper()
	err := testbed.Until(ctx, "the unit file to be renewed", func() error {
		if text := must(ctx, t, m, "cat", systemd.UnitPath); !ok(text) {
			return fmt.Errorf("it is\n%s", text)
		}
		if show(ctx, t, m, "NeedDaemonReload") != "no" {
			return errors.New("systemd has not read it again")
		}
		return nil
	})
	if err != nil {
		t.Fatalf("%s: %v", m.Name(), err)
	}
}

// elsewhere: a node whose directories are links to another disk comes under the
// sandbox, as with an upgrade; and a log directory that is gone is made anew.
func (j *journey) elsewhere(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	must(ctx, t, j.w, "sh", "-c", "systemctl stop pgha && mkdir -p /big && mv /var/lib/pgha /big/lib && ln -s /big/lib /var/lib/pgha"+
		" && mv /big/lib/etcd /big/etcd && ln -s /big/etcd /big/lib/etcd && mv /var/log/pgha /big/log && ln -s /big/log /var/log/pgha"+
		" && chmod 0750 /big/etcd && sed -i -e /ProtectSystem/d -e '/^ReadWritePaths/d' "+systemd.UnitPath+" && systemctl daemon-reload && systemctl start pgha")
	waitHealthy(t, j.n1, j.w)
	unitRenewed(ctx, t, j.w, func(text string) bool {
		return strings.Contains(text, "ReadWritePaths=-/big/etcd\n") && strings.Contains(text, "\nProtectSystem=strict\n")
	})
	must(ctx, t, j.w, "systemctl", "restart", "pgha")
	must(ctx, t, j.n2, "sh", "-c", "systemctl stop pgha && rm -r /var/log/pgha && systemctl start pgha")
	waitHealthy(t, j.n1, j.n2, j.w)
	for dir, m := range map[string]*machine.Machine{"/big/etcd": j.w, "/big/log": j.w, "/var/log/pgha": j.n2} {
		if out, err := in(ctx, t, m, "test -s "+dir+"/pgha.log -o -d "+dir+"/member && touch "+dir+"/pgha-probe && rm "+dir+"/pgha-probe"); err != nil {
			t.Errorf("%s of %s is not in use, or cannot be written to from the sandbox: %s", dir, m.Name(), out)
		}
	}
	if out, err := in(ctx, t, j.w, "touch /big/pgha-probe"); err == nil {
		t.Errorf("/big of the witness can be written to from the sandbox %s", out)
	}
}
