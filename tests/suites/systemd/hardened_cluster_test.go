//go:build full && extended

package systemd_test

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/tests/kit/machine"
)

// adminUser logs in with an SSH key and uses sudo.
const adminUser = "ops"

// TestHardenedHosts applies the strict profile to a running cluster. Client connections, SSH access and fault tolerance must be
// unaffected.
func TestHardenedHosts(t *testing.T) {
	cs := &hardenedClusterSuite{}
	runScenarios(t, cs.boot, []scenario{
		{"init and join", nil, cs.testInitAndJoin},
		{"administrator", cs.ensureCluster, cs.createAdministrator},
		{"apply under load", cs.ensureAdministrator, cs.testApplyUnderLoad},
		{"reboot of the leader", cs.ensureStrict, cs.testPrimaryReboot},
		{"switchover", cs.ensureStrict, cs.testSwitchover},
		{"power cut of the leader", cs.ensureStrict, cs.testPrimaryPowerCut},
		{"strict check passes", cs.ensureStrict, cs.testStrictCheckPasses},
		{"revert under load", cs.ensureStrict, cs.testRevertUnderLoad},
	})
}

// hardenedClusterSuite is a clusterSuite whose hosts have SSH access.
type hardenedClusterSuite struct {
	clusterSuite
	hasAdministrator, strict bool
}

func (cs *hardenedClusterSuite) boot(t *testing.T) []*machine.Machine {
	n, ctx := machine.NewNet(t), timeoutContext(t, 10*time.Minute)
	*cs = hardenedClusterSuite{clusterSuite: clusterSuite{
		net: n, n1: bootHardeningHost(ctx, t, n, "n1"), n2: bootHardeningHost(ctx, t, n, "n2"),
		witness: bootHardeningHost(ctx, t, n, "witness"),
	}}
	return cs.machines()
}

// ensureAdministrator provides a cluster whose hosts accept the administrator's key.
func (cs *hardenedClusterSuite) ensureAdministrator(t *testing.T) {
	t.Helper()
	cs.ensureSettled(t)
	if !cs.hasAdministrator {
		cs.createAdministrator(t)
	}
}

// ensureStrict provides a cluster whose hosts have the strict profile.
func (cs *hardenedClusterSuite) ensureStrict(t *testing.T) {
	t.Helper()
	if cs.strict {
		return
	}
	cs.ensureAdministrator(t)
	for _, m := range cs.machines() {
		runLogged(timeoutContext(t, 5*time.Minute), t, m, 0, "pgha", "harden", "apply", "--yes", "--profile", "strict")
	}
	waitHealthy(t, cs.machines()...)
	cs.strict = true
}

// createAdministrator adds adminUser with an SSH key to all hosts, and creates the application's database.
func (cs *hardenedClusterSuite) createAdministrator(t *testing.T) {
	ctx := timeoutContext(t, 2*time.Minute)
	key := filepath.Join(t.TempDir(), "key")
	if out, err := exec.CommandContext(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).CombinedOutput(); err != nil {
		t.Fatalf("make key: %v: %s", err, out)
	}
	for _, m := range cs.machines() {
		mustRun(ctx, t, m, "useradd", "--create-home", "--shell", "/bin/bash", "--groups", "sudo", adminUser)
		mustRun(ctx, t, m, "chmod", "0700", "/home/"+adminUser) // avoids a finding that harden leaves to the user
		mustRun(ctx, t, m, "sh", "-c", "echo "+adminUser+":"+sudoPassword+" | chpasswd")
		if err := m.Copy(key+".pub", "/home/"+adminUser+"/.ssh/authorized_keys"); err != nil {
			t.Fatal(err)
		}
		mustRun(ctx, t, m, "chown", "--recursive", adminUser+":"+adminUser, "/home/"+adminUser+"/.ssh")
		if err := m.Copy(key, "/root/key"); err != nil {
			t.Fatal(err)
		}
	}
	cs.checkSSH(ctx, t)
	cs.ensureApp(t)
	cs.hasAdministrator = true
}

// checkSSH logs in to each host from another host and runs sudo.
func (cs *hardenedClusterSuite) checkSSH(ctx context.Context, t *testing.T) {
	t.Helper()
	for _, m := range cs.machines() {
		from := cs.witness
		if m == from {
			from = cs.n1
		}
		got := mustRun(ctx, t, from, "ssh", "-i", "/root/key", "-o", "BatchMode=yes", "-o", "LogLevel=ERROR", "-o", "ConnectTimeout=60",
			"-o", "StrictHostKeyChecking=accept-new", adminUser+"@"+m.Addr(), "echo "+sudoPassword+" | sudo -S -p '' cat /etc/hostname")
		if strings.TrimSpace(got) != m.Name() {
			t.Errorf("ssh to %s printed %q", m.Name(), got)
		}
	}
}

func (cs *hardenedClusterSuite) testApplyUnderLoad(t *testing.T) {
	ctx := timeoutContext(t, 15*time.Minute)
	primary, replica := cs.primaryAndReplica(t)
	w := cs.startWriter(t, primary, replica)
	running := map[string]map[string][]string{}
	for _, m := range []*machine.Machine{primary, replica} {
		running[m.Name()] = managedPIDs(ctx, t, m)
	}
	// Start with the primary, which is the worst case.
	for _, m := range []*machine.Machine{primary, replica, cs.witness} {
		start := time.Now()
		runLogged(ctx, t, m, 0, "pgha", "harden", "apply", "--yes", "--profile", "strict")
		t.Logf("harden apply took %.1f s on %s", time.Since(start).Seconds(), m.Name())
		cs.waitForAck(t, w)
	}
	cs.strict = true
	cs.checkSSH(ctx, t)
	if s := waitHealthy(t, cs.machines()...); s.Leader != primary.Name() {
		t.Errorf("the leader is %q, was %q", s.Leader, primary.Name())
	}
	cs.waitForAck(t, w)
	cs.checkNoClientErrors(t, w)
	for _, m := range []*machine.Machine{primary, replica} {
		if d := cmp.Diff(running[m.Name()], managedPIDs(ctx, t, m)); d != "" {
			t.Errorf("processes on %s (-before +after):\n%s", m.Name(), d)
		}
	}
}

func (cs *hardenedClusterSuite) testPrimaryReboot(t *testing.T) {
	ctx := timeoutContext(t, 6*time.Minute)
	primary, replica := cs.primaryAndReplica(t)
	w := cs.startWriter(t, primary, replica)
	if err := primary.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	checkSwitchedOver(ctx, t, primary, waitHealthy(t, cs.machines()...))
	cs.waitForAck(t, w)
	cs.stopAndVerifyWrites(t, w)
	cs.checkSSH(ctx, t)
}

func (cs *hardenedClusterSuite) testSwitchover(t *testing.T) {
	ctx := timeoutContext(t, 6*time.Minute)
	primary, replica := cs.primaryAndReplica(t)
	w := cs.startWriter(t, primary, replica)
	runLogged(ctx, t, primary, 0, "pgha", "switchover")
	if s := waitHealthy(t, cs.machines()...); s.Leader != replica.Name() {
		t.Errorf("the leader is %q after the switchover, want %q", s.Leader, replica.Name())
	}
	cs.waitForAck(t, w)
	cs.stopAndVerifyWrites(t, w)
}

// testStrictCheckPasses checks that the hosts still satisfy the strict profile and are healthy.
func (cs *hardenedClusterSuite) testStrictCheckPasses(t *testing.T) {
	ctx := timeoutContext(t, 4*time.Minute)
	for _, m := range cs.machines() {
		runLogged(ctx, t, m, 0, "pgha", "harden", "check", "--profile", "strict")
		waitStatusCommand(ctx, t, m, api.Healthy)
	}
	cs.checkSSH(ctx, t)
}

func (cs *hardenedClusterSuite) testRevertUnderLoad(t *testing.T) {
	ctx := timeoutContext(t, 15*time.Minute)
	primary, replica := cs.primaryAndReplica(t)
	w := cs.startWriter(t, primary, replica)
	for _, m := range []*machine.Machine{primary, replica, cs.witness} {
		runLogged(ctx, t, m, 0, "pgha", "harden", "revert", "--yes")
		cs.waitForAck(t, w)
	}
	waitHealthy(t, cs.machines()...)
	cs.checkSSH(ctx, t)
	cs.waitForAck(t, w)
	cs.checkNoClientErrors(t, w)
}
