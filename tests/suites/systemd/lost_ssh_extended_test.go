//go:build full && extended

package systemd_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// TestLostSSHConnection kills the SSH client of an administrator who runs pgha through sudo, which has a terminal of its own.
func TestLostSSHConnection(t *testing.T) {
	offerExtensionPackages(t)
	cs := &clusterSuite{}
	cs.boot(t)
	ctx := timeoutContext(t, 30*time.Minute)
	cs.allowSSHFromWitness(ctx, t)
	cs.bootstrappedAt = time.Now()
	for _, m := range cs.machines() {
		clustertest.Must(t, m.Copy(bin, installPath))
	}
	joins := cs.initFirstNode(ctx, t)
	cs.loseSSHBeforeConfirmation(ctx, t, joins[0])
	cs.loseSSHDuringJoin(ctx, t, joins[0])
	runLogged(ctx, t, cs.witness, 0, nonInteractiveArgs(joins[1])...)
	cs.ensureSettled(t)
	cs.loseSSHDuringRestore(ctx, t, cs.loadFixture(ctx, t))
}

func (cs *clusterSuite) allowSSHFromWitness(ctx context.Context, t *testing.T) {
	t.Helper()
	mustRun(ctx, t, cs.witness, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "/root/key")
	key := mustRun(ctx, t, cs.witness, "cat", "/root/key.pub")
	for _, m := range []*machine.Machine{cs.n1, cs.n2} {
		mustRun(ctx, t, m, "sh", "-ec", `useradd --create-home --shell /bin/bash "$1"
			mkdir "/home/$1/.ssh"
			echo "$2" >"/home/$1/.ssh/authorized_keys"
			printf 'Defaults use_pty\n%s ALL=(ALL) NOPASSWD: ALL\n' "$1" >/etc/sudoers.d/administrator`, "sh", adminUser, key)
	}
}

// typeOverSSH types a command into a login shell. disconnect kills the client, and waits until that shell has ended.
func (cs *clusterSuite) typeOverSSH(ctx context.Context, t *testing.T, m *machine.Machine, command string) (disconnect func()) {
	t.Helper()
	clientCtx, kill := context.WithCancel(ctx)
	var client sync.WaitGroup
	client.Go(func() {
		out, _ := cs.witness.RunWithInput(clientCtx, strings.NewReader(command+"\n"), "ssh", "-tt", "-i", "/root/key",
			"-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=accept-new", adminUser+"@"+m.Addr())
		t.Logf("the lost terminal has shown:\n%s", out)
	})
	t.Cleanup(client.Wait)
	return func() {
		kill()
		client.Wait()
		waitForCommand(ctx, t, m, "-bash", false)
	}
}

// holdProcess waits for a process whose command line matches pattern, and suspends it.
func holdProcess(ctx context.Context, t *testing.T, m *machine.Machine, pattern string) (release func()) {
	t.Helper()
	const script = `until pid=$(pgrep --oldest --full "$1") && kill -STOP "$pid" 2>/dev/null; do sleep 0.02; done; echo "$pid"`
	pid := mustRun(timeoutContext(t, 5*time.Minute), t, m, "sh", "-c", script, "sh", pattern)
	return func() { mustRun(ctx, t, m, "kill", "-CONT", pid) }
}

func waitStatusText(t *testing.T, m *machine.Machine, want string) {
	t.Helper()
	ctx := timeoutContext(t, 5*time.Minute)
	clustertest.Must(t, testbed.Until(ctx, "pgha status to say "+want, func() error {
		out, err := m.Run(ctx, "pgha", "status")
		if !strings.Contains(out, want) {
			return errors.Join(errors.New(out), err)
		}
		t.Logf("root@%s:~# pgha status\n%s", m.Name(), out)
		return nil
	}))
}

// loseSSHBeforeConfirmation checks that an unanswered command does not keep the setup lock.
func (cs *clusterSuite) loseSSHBeforeConfirmation(ctx context.Context, t *testing.T, join string) {
	t.Helper()
	disconnect := cs.typeOverSSH(ctx, t, cs.n2, "sudo "+join)
	waitStatusText(t, cs.n2, "pgha join is running")
	disconnect()
	waitStatusText(t, cs.n2, "this host is not a node")
}

// loseSSHDuringJoin disconnects while apt installs PostgreSQL. The join must end without another command.
func (cs *clusterSuite) loseSSHDuringJoin(ctx context.Context, t *testing.T, join string) {
	t.Helper()
	disconnect := cs.typeOverSSH(ctx, t, cs.n2, "sudo "+join+" --yes")
	release := holdProcess(ctx, t, cs.n2, "^apt-get .*Use-Pty=0 install")
	disconnect()
	waitStatusText(t, cs.n2, "pgha join is running on this host: installing")
	release()
	waitStatusText(t, cs.n2, "DEGRADED")
	runLogged(ctx, t, cs.n2, 0, "cat", "/run/pgha.setup")
	checkInstalled(ctx, t, cs.n2)
}

func (cs *clusterSuite) loadFixture(ctx context.Context, t *testing.T) *clustertest.Fixture {
	t.Helper()
	major, err := strconv.Atoi(mustRun(ctx, t, cs.n1, "ls", "/usr/lib/postgresql"))
	clustertest.Must(t, err)
	hosts := map[string]*machine.Machine{"n1": cs.n1, "n2": cs.n2}
	for _, m := range hosts {
		aptInstall(ctx, t, m, fmt.Sprintf("postgresql-%d-cron", major))
	}
	mustRun(ctx, t, cs.n1, append([]string{"pgha", "config", "set", "--yes", "--restart"}, clustertest.FixtureSettingsFor(major)...)...)
	return clustertest.LoadFixtureWith(t, func(ctx context.Context, host, input string, args ...string) (string, error) {
		out, err := hosts[host].RunWithInput(ctx, strings.NewReader(input), append([]string{"pgha"}, args...)...)
		if err != nil {
			return "", fmt.Errorf("%w: %s", err, out)
		}
		return out, nil
	})
}

// loseSSHDuringRestore disconnects while a restore overwrites the primary's data, and follows it from the other node.
func (cs *clusterSuite) loseSSHDuringRestore(ctx context.Context, t *testing.T, fixture *clustertest.Fixture) {
	t.Helper()
	primary, replica := cs.primaryAndReplica(t)
	mustRun(ctx, t, primary, "pgha", "backup", "now")
	fixture.AddOrders(t)
	mustRun(ctx, t, primary, "pgha", "backup", "point", "intact")
	fixture.Exec(t, "DELETE FROM orders WHERE customer > 50")

	disconnect := cs.typeOverSSH(ctx, t, primary, "sudo pgha restore --to point:intact --discard --yes")
	release := holdProcess(ctx, t, primary, "^/usr/bin/pgbackrest .* restore .*--delta")
	disconnect()
	waitForCommand(ctx, t, primary, "pgha restore", false)
	waitStatus(t, replica, "the running restore", func(s api.Status) bool {
		return slices.ContainsFunc(s.Operations, func(o api.Operation) bool {
			return o.Kind == string(api.OpRestore) && o.State == api.OperationRunning && strings.HasPrefix(o.Actor, adminUser+"@")
		})
	})
	waitStatusText(t, replica, "pgha operation follow")

	var follower sync.WaitGroup
	t.Cleanup(follower.Wait)
	follower.Go(func() {
		out, err := replica.Run(ctx, "pgha", "operation", "follow")
		t.Logf("root@%s:~# pgha operation follow\n%s", replica.Name(), out)
		if err != nil || !strings.Contains(out, "pgha restore") {
			t.Errorf("the restore was not followed to its end: %v", err)
		}
	})
	waitForCommand(ctx, t, replica, "pgha operation follow", true)
	release()
	follower.Wait()

	for _, m := range []*machine.Machine{primary, replica} {
		fixture.Check(t, safety.WrongRestoredData, m.Name(), "--node", m.Name())
	}
	waitStatus(t, replica, "a cluster that survives the loss of a node", func(s api.Status) bool { return s.Survives })
	runLogged(ctx, t, replica, 0, "pgha", "operation")
}

// waitForCommand waits until a process whose command line starts with prefix runs, or until none does.
func waitForCommand(ctx context.Context, t *testing.T, m *machine.Machine, prefix string, runs bool) {
	t.Helper()
	clustertest.Must(t, testbed.Until(timeoutContext(t, 5*time.Minute), "the process "+prefix, func() error {
		if slices.ContainsFunc(listProcesses(ctx, t, m), func(p process) bool { return strings.HasPrefix(p.args, prefix) }) != runs {
			return fmt.Errorf("running is not %t", runs)
		}
		return nil
	}))
}
