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
	"pgha/tests/systemd/machine"
)

// administrator is who comes through SSH, with a key, and uses sudo.
const administrator = "ops"

// TestHardenedHosts hardens the hosts of a running cluster as strictly as there
// is, and sees to it that nothing is lost by that: neither a client's connection
// nor the administrator's, nor what the cluster survives.
func TestHardenedHosts(t *testing.T) {
	j := &hardened{}
	runScenarios(t, j.boot, []scenario{
		{"init and join", nil, j.initAndJoin},
		{"administrator", j.ensureCluster, j.letIn},
		{"apply under load", j.ensureAdministrator, j.apply},
		{"reboot of the leader", j.ensureStrict, j.rebootLeader},
		{"switchover", j.ensureStrict, j.switchover},
		{"power cut of the leader", j.ensureStrict, j.powerCut},
		{"strict check passes", j.ensureStrict, j.asWanted},
		{"revert under load", j.ensureStrict, j.revert},
	})
}

// hardened is a journey of hosts with SSH.
type hardened struct {
	journey
	hasAdministrator, strict bool
}

func (j *hardened) boot(t *testing.T) []*machine.Machine {
	n, ctx := machine.Network(t), within(t, 10*time.Minute)
	*j = hardened{journey: journey{
		net: n, n1: hardenable(ctx, t, n, "n1"), n2: hardenable(ctx, t, n, "n2"), w: hardenable(ctx, t, n, "witness"),
	}}
	return j.all()
}

// ensureAdministrator provides a cluster whose hosts accept the administrator's key.
func (j *hardened) ensureAdministrator(t *testing.T) {
	t.Helper()
	j.ensureSettled(t)
	if !j.hasAdministrator {
		j.letIn(t)
	}
}

// ensureStrict provides a cluster whose hosts have the strict profile.
func (j *hardened) ensureStrict(t *testing.T) {
	t.Helper()
	if j.strict {
		return
	}
	j.ensureAdministrator(t)
	for _, m := range j.all() {
		enter(within(t, 5*time.Minute), t, m, 0, "pgha", "harden", "apply", "--yes", "--profile", "strict")
	}
	waitHealthy(t, j.all()...)
	j.strict = true
}

// letIn gives all hosts an administrator with a key, and makes the
// application's database.
func (j *hardened) letIn(t *testing.T) {
	ctx := within(t, 2*time.Minute)
	key := filepath.Join(t.TempDir(), "key")
	if out, err := exec.CommandContext(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).CombinedOutput(); err != nil {
		t.Fatalf("make key: %v: %s", err, out)
	}
	for _, m := range j.all() {
		must(ctx, t, m, "useradd", "--create-home", "--shell", "/bin/bash", "--groups", "sudo", administrator)
		must(ctx, t, m, "chmod", "0700", "/home/"+administrator) // else harden has something to say that it leaves to them
		must(ctx, t, m, "sh", "-c", "echo "+administrator+":"+password+" | chpasswd")
		if err := m.Copy(key+".pub", "/home/"+administrator+"/.ssh/authorized_keys"); err != nil {
			t.Fatal(err)
		}
		must(ctx, t, m, "chown", "--recursive", administrator+":"+administrator, "/home/"+administrator+"/.ssh")
		if err := m.Copy(key, "/root/key"); err != nil {
			t.Fatal(err)
		}
	}
	j.sshWorks(ctx, t)
	j.ensureApp(t)
	j.hasAdministrator = true
}

// sshWorks comes in through SSH on all hosts, from another one, and becomes root.
func (j *hardened) sshWorks(ctx context.Context, t *testing.T) {
	t.Helper()
	for _, m := range j.all() {
		from := j.w
		if m == from {
			from = j.n1
		}
		got := must(ctx, t, from, "ssh", "-i", "/root/key", "-o", "BatchMode=yes", "-o", "LogLevel=ERROR", "-o", "ConnectTimeout=60",
			"-o", "StrictHostKeyChecking=accept-new", administrator+"@"+m.Addr(), "echo "+password+" | sudo -S -p '' cat /etc/hostname")
		if strings.TrimSpace(got) != m.Name() {
			t.Errorf("ssh to %s printed %q", m.Name(), got)
		}
	}
}

func (j *hardened) apply(t *testing.T) {
	ctx := within(t, 15*time.Minute)
	p, replica := j.primary(t)
	w := j.writer(t, p, replica)
	running := map[string]map[string][]string{}
	for _, m := range []*machine.Machine{p, replica} {
		running[m.Name()] = children(ctx, t, m)
	}
	// The leader first: if something goes wrong, then under the worst conditions.
	for _, m := range []*machine.Machine{p, replica, j.w} {
		start := time.Now()
		enter(ctx, t, m, 0, "pgha", "harden", "apply", "--yes", "--profile", "strict")
		t.Logf("harden apply took %.1f s on %s", time.Since(start).Seconds(), m.Name())
		j.ack(t, w)
	}
	j.strict = true
	j.sshWorks(ctx, t)
	if s := waitHealthy(t, j.all()...); s.Leader != p.Name() {
		t.Errorf("the leader is %q, was %q", s.Leader, p.Name())
	}
	j.ack(t, w)
	j.unharmed(t, w)
	for _, m := range []*machine.Machine{p, replica} {
		if d := cmp.Diff(running[m.Name()], children(ctx, t, m)); d != "" {
			t.Errorf("processes on %s (-before +after):\n%s", m.Name(), d)
		}
	}
}

func (j *hardened) rebootLeader(t *testing.T) {
	ctx := within(t, 6*time.Minute)
	p, replica := j.primary(t)
	w := j.writer(t, p, replica)
	if err := p.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	handedOver(ctx, t, p, waitHealthy(t, j.all()...))
	j.ack(t, w)
	j.check(t, w)
	j.sshWorks(ctx, t)
}

func (j *hardened) switchover(t *testing.T) {
	ctx := within(t, 6*time.Minute)
	p, replica := j.primary(t)
	w := j.writer(t, p, replica)
	enter(ctx, t, p, 0, "pgha", "switchover")
	if s := waitHealthy(t, j.all()...); s.Leader != replica.Name() {
		t.Errorf("the leader is %q after the switchover, want %q", s.Leader, replica.Name())
	}
	j.ack(t, w)
	j.check(t, w)
}

// asWanted sees to it that the hosts are still as strict as they were made, and
// as healthy as before.
func (j *hardened) asWanted(t *testing.T) {
	ctx := within(t, 4*time.Minute)
	for _, m := range j.all() {
		enter(ctx, t, m, 0, "pgha", "harden", "check", "--profile", "strict")
		statusSays(ctx, t, m, api.Healthy)
	}
	j.sshWorks(ctx, t)
}

func (j *hardened) revert(t *testing.T) {
	ctx := within(t, 15*time.Minute)
	p, replica := j.primary(t)
	w := j.writer(t, p, replica)
	for _, m := range []*machine.Machine{p, replica, j.w} {
		enter(ctx, t, m, 0, "pgha", "harden", "revert", "--yes")
		j.ack(t, w)
	}
	waitHealthy(t, j.all()...)
	j.sshWorks(ctx, t)
	j.ack(t, w)
	j.unharmed(t, w)
}
