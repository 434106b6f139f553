//go:build full

package systemd_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// timeoutContext returns a context for one wait. Timeouts are generous: they stop a hung test and do not assert speed.
func timeoutContext(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), d, fmt.Errorf("not within %s", d))
	t.Cleanup(cancel)
	return ctx
}

// runLogged runs a command on the machine and logs it with its output, like a terminal transcript. It fails the test unless the
// exit status is want.
func runLogged(ctx context.Context, t *testing.T, m *machine.Machine, want int, args ...string) string {
	t.Helper()
	out, err := m.Run(ctx, args...)
	t.Logf("root@%s:~# %s\n%s", m.Name(), strings.Join(args, " "), out)
	if got, err := exitStatus(err); err != nil || got != want {
		t.Fatalf("exit status is %d, want %d (error %v)", got, want, err)
	}
	return out
}

// waitStatusCommand repeats pgha status until its exit status matches want, then logs the output. A single run may report a slow
// node or a transient problem.
func waitStatusCommand(ctx context.Context, t *testing.T, m *machine.Machine, want api.Health) {
	t.Helper()
	err := testbed.Until(ctx, fmt.Sprintf("pgha status on %s to say %s", m.Name(), want), func() error {
		out, err := m.Run(ctx, "pgha", "status")
		if got, runErr := exitStatus(err); runErr != nil || got != int(want) {
			return errors.Join(errors.New(out), err)
		}
		t.Logf("root@%s:~# pgha status\n%s", m.Name(), out)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// mustRun runs a command that must succeed and returns its trimmed output.
func mustRun(ctx context.Context, t *testing.T, m *machine.Machine, args ...string) string {
	t.Helper()
	out, err := m.Run(ctx, args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return strings.TrimSpace(out)
}

// aptInstall installs packages. args may include apt-get install options.
func aptInstall(ctx context.Context, t *testing.T, m *machine.Machine, args ...string) {
	t.Helper()
	mustRun(ctx, t, m, append([]string{"env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "--yes", "--quiet"}, args...)...)
}

// exitStatus extracts the exit status from an error of Run, and passes other errors through.
func exitStatus(err error) (int, error) {
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Exited() {
		return exit.ExitCode(), nil
	}
	return 0, err
}

// localClient returns a client for the daemon's Unix socket, as the CLI uses.
func localClient(m *machine.Machine) (*api.Local, error) {
	paths := config.DefaultPaths()
	var err error
	paths.Run, err = m.Path(paths.Run)
	return api.NewLocal(paths), err
}

func fetchStatus(ctx context.Context, m *machine.Machine) (api.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	l, err := localClient(m)
	if err != nil {
		return api.Status{}, err
	}
	s, err := l.Status(ctx)
	if err != nil {
		return s, fmt.Errorf("ask pgha on %s for the status: %w", m.Name(), err)
	}
	return s, nil
}

// waitStatus polls the machine's daemon until ok accepts the status.
func waitStatus(t *testing.T, m *machine.Machine, description string, ok func(api.Status) bool) api.Status {
	t.Helper()
	return waitRecovery(t, m, description, ok, testbed.OwesFailover)
}

// waitRecovery is waitStatus, and reports a safety violation if the status stays stuck after the timeout.
func waitRecovery(t *testing.T, m *machine.Machine, description string, ok, isStuck func(api.Status) bool) api.Status {
	t.Helper()
	ctx := timeoutContext(t, 4*time.Minute)
	start := time.Now()
	var s api.Status
	check := func() (err error) {
		if s, err = fetchStatus(ctx, m); err != nil {
			return err
		}
		if !ok(s) {
			return fmt.Errorf("status is %s: %s %v; %s", s.Health, s.Verdict, s.ToDo, testbed.FormatMembers(s))
		}
		return nil
	}
	wait := func() error { return testbed.Until(ctx, description, check) }
	err := safety.AwaitRecovery(wait, func(ctx context.Context) bool {
		s, err := fetchStatus(ctx, m)
		return err == nil && isStuck(s)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s: %s after %.1f s", m.Name(), description, time.Since(start).Seconds())
	return s
}

// wasHealthy has the machines whose set-up is over.
var wasHealthy sync.Map

func waitHealthy(t *testing.T, machines ...*machine.Machine) (s api.Status) {
	t.Helper()
	for _, m := range machines {
		_, isSetUp := wasHealthy.Load(m)
		isStuck := func(s api.Status) bool { return isSetUp && !s.Survives }
		s = waitRecovery(t, m, "healthy", func(s api.Status) bool { return s.Health == api.Healthy }, isStuck)
		wasHealthy.Store(m, true)
	}
	return s
}

// certPool returns the CA that the machine's pgha gives to clients.
func certPool(t *testing.T, m *machine.Machine) *x509.CertPool {
	t.Helper()
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM([]byte(mustRun(t.Context(), t, m, "pgha", "cert", "ca"))) {
		t.Fatal("pgha cert ca printed no certificate")
	}
	return pool
}

type process struct{ pid, parent, user, args string }

func listProcesses(ctx context.Context, t *testing.T, m *machine.Machine) []process {
	t.Helper()
	var all []process
	for line := range strings.Lines(mustRun(ctx, t, m, "ps", "-ww", "-eo", "pid=,ppid=,user=,args=")) {
		if f := strings.Fields(line); len(f) > 3 {
			all = append(all, process{f[0], f[1], f[2], strings.Join(f[3:], " ")})
		}
	}
	return all
}

// postmasterOption distinguishes the server from the runs of postgres -C, with which the daemon checks settings at any time.
const postmasterOption = " --config-file="

// managedPIDs returns the PIDs of the processes that must outlive the daemon: Patroni, the postmaster, and HAProxy's master and worker.
func managedPIDs(ctx context.Context, t *testing.T, m *machine.Machine) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	for _, p := range listProcesses(ctx, t, m) {
		// A new backend has the postmaster's process title until it sets its own.
		if slices.Contains(found["postgres"], p.parent) {
			continue
		}
		for name, substr := range map[string]string{
			"patroni": "/patroni/patroni.yml", "postgres": postmasterOption, "haproxy": "/usr/sbin/haproxy ",
		} {
			if strings.Contains(p.args, substr) {
				found[name] = append(found[name], p.pid)
			}
		}
	}
	for name, count := range map[string]int{"patroni": 1, "postgres": 1, "haproxy": 2} {
		if len(found[name]) != count {
			t.Errorf("%s runs %d processes of %s, want %d: %v", m.Name(), len(found[name]), name, count, found[name])
		}
	}
	return found
}

// nodeProcesses returns all processes that belong to a node, regardless of their parent.
func nodeProcesses(ctx context.Context, t *testing.T, m *machine.Machine) []process {
	t.Helper()
	var found []process
	for _, p := range listProcesses(ctx, t, m) {
		if p.user == "postgres" || p.user == "haproxy" || strings.Contains(p.args, "pgha") {
			found = append(found, p)
		}
	}
	return found
}

// unitProperty returns a property of pgha's unit.
func unitProperty(ctx context.Context, t *testing.T, m *machine.Machine, property string) string {
	t.Helper()
	return mustRun(ctx, t, m, "systemctl", "show", "--value", "--property="+property, "pgha.service")
}

// shutdownCounts counts the clean shutdowns and crashes in PostgreSQL's logs.
type shutdownCounts struct{ clean, crashed int }

func countPostgresShutdowns(ctx context.Context, t *testing.T, m *machine.Machine) shutdownCounts {
	t.Helper()
	log := mustRun(ctx, t, m, "sh", "-c", "cat /var/log/pgha/postgres/*.log /var/log/pgha/patroni.log*")
	return shutdownCounts{
		clean: strings.Count(log, "database system is shut down"),
		crashed: strings.Count(log, "database system was not properly shut down") +
			strings.Count(log, "database system was interrupted") +
			// Patroni's crash recovery of a former primary does not appear in PostgreSQL's log.
			strings.Count(log, "doing crash recovery in a single user mode"),
	}
}
