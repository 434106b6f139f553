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
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/internal/model/config"
	"pgha/tests/systemd/machine"
)

// within bounds one wait, generously: it is there to end a test that hangs, not
// to measure.
func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), d, fmt.Errorf("not within %s", d))
	t.Cleanup(cancel)
	return ctx
}

// enter types a command on the machine and logs it with all that it prints, as
// it stands on the operator's screen. It fails the test unless the command ends
// with the exit status want.
func enter(ctx context.Context, t *testing.T, m *machine.Machine, want int, args ...string) string {
	t.Helper()
	out, err := m.Run(ctx, args...)
	t.Logf("root@%s:~# %s\n%s", m.Name(), strings.Join(args, " "), out)
	if got, err := exitStatus(err); err != nil || got != want {
		t.Fatalf("exit status is %d, want %d (error %v)", got, want, err)
	}
	return out
}

// statusSays types pgha status on the machine until it ends as it does for a cluster in this
// condition, and logs it then. A node that answers late is told of once, and so is what
// passes by itself.
func statusSays(ctx context.Context, t *testing.T, m *machine.Machine, want api.Health) {
	t.Helper()
	err := testbed.Until(ctx, fmt.Sprintf("pgha status on %s to say %s", m.Name(), want), func() error {
		out, err := m.Run(ctx, "pgha", "status")
		if got, failed := exitStatus(err); failed != nil || got != int(want) {
			return errors.Join(errors.New(out), err)
		}
		t.Logf("root@%s:~# pgha status\n%s", m.Name(), out)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// must runs a command that has to succeed, and returns what it printed.
func must(ctx context.Context, t *testing.T, m *machine.Machine, args ...string) string {
	t.Helper()
	out, err := m.Run(ctx, args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return strings.TrimSpace(out)
}

// aptInstall installs packages; args may be options of apt-get install too.
func aptInstall(ctx context.Context, t *testing.T, m *machine.Machine, args ...string) {
	t.Helper()
	must(ctx, t, m, append([]string{"env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "install", "--yes", "--quiet"}, args...)...)
}

// exitStatus takes the exit status out of an error of Run; other errors remain.
func exitStatus(err error) (int, error) {
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Exited() {
		return exit.ExitCode(), nil
	}
	return 0, err
}

// local is the machine's pgha, as its own commands ask it.
func local(m *machine.Machine) (*api.Local, error) {
	paths := config.DefaultPaths()
	var err error
	paths.Run, err = m.Path(paths.Run)
	return api.NewLocal(paths), err
}

// status asks the machine's pgha, as pgha status does.
func status(ctx context.Context, m *machine.Machine) (api.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	l, err := local(m)
	if err != nil {
		return api.Status{}, err
	}
	s, err := l.Status(ctx)
	if err != nil {
		return s, fmt.Errorf("ask pgha on %s for the status: %w", m.Name(), err)
	}
	return s, nil
}

// waitStatus asks the machine's pgha until ok accepts the answer.
func waitStatus(t *testing.T, m *machine.Machine, what string, ok func(api.Status) bool) api.Status {
	t.Helper()
	ctx := within(t, 4*time.Minute)
	start := time.Now()
	var s api.Status
	err := testbed.Until(ctx, what, func() (err error) {
		if s, err = status(ctx, m); err != nil {
			return err
		}
		if !ok(s) {
			return fmt.Errorf("status is %s: %s %v; %s", s.Health, s.Verdict, s.ToDo, testbed.FormatMembers(s))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s: %s after %.1f s", m.Name(), what, time.Since(start).Seconds())
	return s
}

func waitHealthy(t *testing.T, machines ...*machine.Machine) (s api.Status) {
	t.Helper()
	for _, m := range machines {
		s = waitStatus(t, m, "healthy", func(s api.Status) bool { return s.Health == api.Healthy })
	}
	return s
}

// certPool returns the CA that the machine's pgha gives to clients.
func certPool(t *testing.T, m *machine.Machine) *x509.CertPool {
	t.Helper()
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM([]byte(must(t.Context(), t, m, "pgha", "cert", "ca"))) {
		t.Fatal("pgha cert ca printed no certificate")
	}
	return pool
}

// process is one that runs on a machine.
type process struct{ pid, parent, user, args string }

func processes(ctx context.Context, t *testing.T, m *machine.Machine) []process {
	t.Helper()
	var all []process
	for line := range strings.Lines(must(ctx, t, m, "ps", "-ww", "-eo", "pid=,ppid=,user=,args=")) {
		if f := strings.Fields(line); len(f) > 3 {
			all = append(all, process{f[0], f[1], f[2], strings.Join(f[3:], " ")})
		}
	}
	return all
}

// children returns what must live on when the daemon does not: Patroni, the
// postmaster, and HAProxy's master and worker, with their process ids.
func children(ctx context.Context, t *testing.T, m *machine.Machine) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	for _, p := range processes(ctx, t, m) {
		// A backend has the postmaster's name until it gives itself its own.
		if slices.Contains(found["postgres"], p.parent) {
			continue
		}
		for name, part := range map[string]string{
			"patroni": "/patroni/patroni.yml", "postgres": "/bin/postgres -D ", "haproxy": "/usr/sbin/haproxy ",
		} {
			if strings.Contains(p.args, part) {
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

// ours returns the processes that a node runs, whoever their parent is.
func ours(ctx context.Context, t *testing.T, m *machine.Machine) []process {
	t.Helper()
	var found []process
	for _, p := range processes(ctx, t, m) {
		if p.user == "postgres" || p.user == "haproxy" || strings.Contains(p.args, "pgha") {
			found = append(found, p)
		}
	}
	return found
}

// show returns a property of pgha's unit.
func show(ctx context.Context, t *testing.T, m *machine.Machine, property string) string {
	t.Helper()
	return must(ctx, t, m, "systemctl", "show", "--value", "--property="+property, "pgha.service")
}

// stops is what PostgreSQL's log says of how it was stopped and started.
type stops struct{ clean, crashed int }

func postgresStops(ctx context.Context, t *testing.T, m *machine.Machine) stops {
	t.Helper()
	log := must(ctx, t, m, "sh", "-c", "cat /var/log/pgha/postgres/* /var/log/pgha/patroni.log*")
	return stops{
		clean: strings.Count(log, "database system is shut down"),
		crashed: strings.Count(log, "database system was not properly shut down") +
			strings.Count(log, "database system was interrupted") +
			// A former primary is recovered by Patroni, past PostgreSQL's log.
			strings.Count(log, "doing crash recovery in a single user mode"),
	}
}
