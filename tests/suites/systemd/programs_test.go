//go:build full && extended

package systemd_test

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/pgbouncer"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

// newestSuite is the Debian suite with the newest programs.
const newestSuite = "testing"

// TestManagedPrograms runs each program that pgha manages in the sandbox, in the version that the machines' release has. The
// steps build on each other. make newest runs them on Debian testing.
func TestManagedPrograms(t *testing.T) {
	t.Setenv("PGHA_LANDLOCK", "1")
	usual := machine.ExtraPackages
	t.Cleanup(func() { machine.ExtraPackages = usual })
	machine.ExtraPackages = []string{"pgbouncer"}
	if machine.Suite() == newestSuite {
		machine.ExtraPackages = append(machine.ExtraPackages, "rust-coreutils", "sudo-rs")
	}
	cs := &clusterSuite{}
	for _, m := range cs.boot(t) {
		if machine.Suite() == newestSuite {
			useRustUtilities(t, m)
		}
	}
	cs.ensureSettled(t)
	t.Run("clients", cs.testClientConnections)
	t.Run("process confinement", cs.testConfinement)
	t.Run("restore check", cs.testRestoreCheck)
	t.Run("pooler and switchover", cs.testPooledSwitchover)
	t.Run("failover and rewind", cs.testFailoverAndRewind)
	t.Run("no denials", cs.testNoDenialsLogged)
	t.Run("doctor", cs.testDoctor)
}

// useRustUtilities replaces coreutils and sudo like Ubuntu 26.04, which keeps GNU's cp, mv and rm.
func useRustUtilities(t *testing.T, m *machine.Machine) {
	t.Helper()
	ctx := timeoutContext(t, 5*time.Minute)
	aptInstall(ctx, t, m, "rust-coreutils", "sudo-rs")
	runLogged(ctx, t, m, 0, "sh", "-ec", `for program in /usr/lib/cargo/bin/coreutils/* /usr/lib/cargo/bin/sudo; do
	case ${program##*/} in cp | mv | rm) ;; *) set -- "$@" "$program" ;; esac
done
cp --symbolic-link --remove-destination "$@" /usr/bin
ls --version | grep uutils
sudo --version 2>&1 | grep sudo-rs`)
}

func (cs *clusterSuite) testRestoreCheck(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	// The search path of Debian testing's sudo lacks /usr/local/bin.
	runLogged(ctx, t, cs.n1, 0, "sudo", installPath, "backup", "now")
	runLogged(ctx, t, cs.n1, 0, "sudo", installPath, "backup", "check", "--now")
}

func (cs *clusterSuite) testPooledSwitchover(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	runLogged(ctx, t, cs.n1, 0, "pgha", "config", "set", "--yes", "pooler=transaction")
	primary, replica := cs.primaryAndReplica(t)
	for _, m := range []*machine.Machine{primary, replica} {
		clustertest.Must(t, testbed.Until(ctx, "PgBouncer to run on "+m.Name(), func() error {
			_, err := m.Run(ctx, "pgrep", "--exact", "pgbouncer")
			return err
		}))
	}
	runLogged(ctx, t, primary, 0, "sh", "-ec", `for program in patroni python3 pgbouncer systemctl; do $program --version | sed -n 1p; done
haproxy -v | sed -n 1p; pgbackrest version; pgha psql -XAtc 'SHOW server_version'`)
	waitHealthy(t, cs.machines()...)
	if version := strings.Fields(mustRun(ctx, t, primary, "/usr/sbin/pgbouncer", "--version"))[1]; pgbouncer.HasPeering(version) {
		clustertest.Must(t, testbed.Until(ctx, "PgBouncer to accept the clients of the bypass", func() error {
			_, err := primary.Run(ctx, "sh", "-c", "ss -Hltn --inet-sockopt src 127.0.0.2:5443 | grep transparent")
			return err
		}))
	}
	w := cs.startWriter(t, primary, replica)
	runLogged(ctx, t, primary, 0, "pgha", "switchover", "--yes")
	waitStatus(t, cs.witness, replica.Name()+" to be the primary", func(s api.Status) bool { return s.Leader == replica.Name() })
	waitHealthy(t, cs.machines()...)
	cs.waitForAck(t, w)
	cs.stopAndVerifyWrites(t, w)
}

// testFailoverAndRewind relies on crash recovery, which writes WAL that the new primary lacks.
func (cs *clusterSuite) testFailoverAndRewind(t *testing.T) {
	primary, _ := cs.primaryAndReplica(t)
	cs.testPrimaryPowerCut(t)
	log := mustRun(t.Context(), t, primary, "cat", "/var/log/pgha/patroni.log")
	if !strings.Contains(log, "pg_rewind exit code=0") || !strings.Contains(log, "unwritten WAL segments") {
		t.Errorf("%s was not rewound through the relay:\n%s", primary.Name(), log)
	}
}

// testNoDenialsLogged looks for the errors with which the sandbox denies a call, and for launcher patches that failed.
func (cs *clusterSuite) testNoDenialsLogged(t *testing.T) {
	const pattern = `operation not permitted|permission denied|read-only file system|function not implemented|bad system call|` +
		`address family not supported|pgha: Patroni [0-9]|(Attribute|Type)Error`
	for _, m := range cs.machines() {
		found := mustRun(t.Context(), t, m, "sh", "-c",
			`journalctl --quiet --unit 'pgha*' | grep -Eira "$0" - /var/log/pgha; test $? -le 1`, pattern)
		// A container without CAP_SYS_RESOURCE cannot grant the unit's LimitNICE.
		pid := unitProperty(t.Context(), t, m, "MainPID")
		niceLimit := mustRun(t.Context(), t, m, "prlimit", "--pid", pid, "--nice", "--noheadings", "--output", "HARD")
		for line := range strings.Lines(found) {
			if niceLimit != "0" || !strings.Contains(line, "LimitNICE") {
				t.Errorf("log of %s: %s", m.Name(), line)
			}
		}
	}
}
