//go:build full

package systemd_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"pgha/internal/host/harden"
	"pgha/tests/systemd/machine"
)

// password is what sudo asks for.
const password = "correct-Horse-7-battery"

// hardenable boots a host that has what pgha harden is tried on.
func hardenable(ctx context.Context, t *testing.T, n *machine.Net, name string) *machine.Machine {
	t.Helper()
	m := n.Boot(t, name)
	aptInstall(ctx, t, m, "--no-install-recommends", "cron", "apparmor")
	return m
}

// TestHarden makes a host fit for an audit that is no node, and takes it back: the
// operator's key opens it all along, and in the end every file is as it was.
func TestHarden(t *testing.T) {
	h := &auditedHost{}
	runScenarios(t, h.boot, []scenario{
		{"nothing to revert", nil, h.nothingToRevert},
		{"unknown profile or rule", nil, h.unknownNames},
		{"check and plan change nothing", nil, h.checkAndPlan},
		{"first apply", nil, h.apply},
		{"second apply", h.ensureApplied, h.applyAgain},
		{"manual edits", h.ensureApplied, h.changedSince},
		{"reboot", h.ensureApplied, h.reboot},
		{"strict", h.ensureApplied, h.strict},
		{"forced revert", h.ensureEdited, h.revert},
	})
}

// auditedHost is the machine of TestHarden.
type auditedHost struct {
	net    *machine.Net
	m      *machine.Machine
	key    ssh.Signer
	before map[string]string // the digest before any hardening

	// Preconditions that are already established on this machine.
	applied, edited bool
}

func (h *auditedHost) boot(t *testing.T) []*machine.Machine {
	n, ctx := machine.Network(t), within(t, 10*time.Minute)
	m := hardenable(ctx, t, n, "audited")
	if err := m.Copy(bin, program); err != nil {
		t.Fatal(err)
	}
	*h = auditedHost{net: n, m: m, key: operatorsKey(ctx, t, m)}
	h.login(t)
	h.before = hostDigest(ctx, t, m)
	return []*machine.Machine{m}
}

func (h *auditedHost) login(t *testing.T) {
	t.Helper()
	if got := sshRun(within(t, 5*time.Minute), t, h.net, h.m, h.key, "echo "+password+" | sudo -S -p '' id -un"); got != "root" {
		t.Errorf("ssh with a key, then sudo, printed %q", got)
	}
}

// ensureApplied provides a host with the default profile.
func (h *auditedHost) ensureApplied(t *testing.T) {
	t.Helper()
	if !h.applied {
		enter(within(t, 10*time.Minute), t, h.m, 0, "pgha", "harden", "apply", "--yes")
		h.applied = true
	}
}

// ensureEdited provides a hardened host on which apply --force has overridden manual edits.
func (h *auditedHost) ensureEdited(t *testing.T) {
	t.Helper()
	if h.edited {
		return
	}
	h.ensureApplied(t)
	ctx := within(t, 10*time.Minute)
	h.editSSHConfig(ctx, t)
	enter(ctx, t, h.m, 0, "pgha", "harden", "apply", "--yes", "--force")
}

func (h *auditedHost) editSSHConfig(ctx context.Context, t *testing.T) {
	t.Helper()
	must(ctx, t, h.m, "sed", "-i", "s/^MaxAuthTries 4$/MaxAuthTries 3/", "/etc/ssh/sshd_config")
	must(ctx, t, h.m, "sh", "-c", "echo 'ClientAliveCountMax 30' >/etc/ssh/sshd_config.d/00-pgha.conf")
	h.edited = true
}

func (h *auditedHost) nothingToRevert(t *testing.T) {
	ctx, m := within(t, 10*time.Minute), h.m
	out := enter(ctx, t, m, 1, "pgha", "harden", "revert", "--yes")
	if strings.Count(strings.TrimSpace(out), "\n") != 0 || !strings.Contains(out, "nothing to revert") {
		t.Error("not one clear line")
	}
}

func (h *auditedHost) unknownNames(t *testing.T) {
	ctx, m := within(t, 10*time.Minute), h.m
	for _, args := range [][]string{{"check", "--profile", "paranoid"}, {"apply", "--yes", "--rule", "sshd"}, {"show", "none"}} {
		out := enter(ctx, t, m, 1, append([]string{"pgha", "harden"}, args...)...)
		if strings.Count(strings.TrimSpace(out), "\n") != 0 {
			t.Errorf("%v: not one clear line", args)
		}
	}
}

func (h *auditedHost) checkAndPlan(t *testing.T) {
	ctx, m := within(t, 10*time.Minute), h.m
	enter(ctx, t, m, 2, "pgha", "harden", "check")
	enter(ctx, t, m, 0, "pgha", "harden", "plan")
	sameDigest(t, h.before, hostDigest(ctx, t, m))
}

func (h *auditedHost) apply(t *testing.T) {
	ctx, m := within(t, 10*time.Minute), h.m
	h.ensureApplied(t)
	enter(ctx, t, m, 0, "pgha", "harden", "check")
	h.login(t)
	if s := must(ctx, t, m, "/usr/sbin/sshd", "-T"); !strings.Contains(s, "maxauthtries 4\n") || !strings.Contains(s, "permitrootlogin no\n") {
		t.Errorf("sshd runs with other settings:\n%s", s)
	}
}

func (h *auditedHost) applyAgain(t *testing.T) {
	ctx, m := within(t, 10*time.Minute), h.m
	applied := hostDigest(ctx, t, m)
	record := must(ctx, t, m, "cat", "/var/lib/pgha/harden/record.json")
	enter(ctx, t, m, 0, "pgha", "harden", "apply", "--yes")
	sameDigest(t, applied, hostDigest(ctx, t, m))
	if must(ctx, t, m, "cat", "/var/lib/pgha/harden/record.json") != record {
		t.Error("the record is another one")
	}
}

func (h *auditedHost) reboot(t *testing.T) {
	ctx, m := within(t, 10*time.Minute), h.m
	if err := m.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	out := enter(ctx, t, m, 0, "pgha", "harden", "check", "--json")
	var report struct{ Drift []harden.Finding }
	if err := json.Unmarshal([]byte(out), &report); err != nil || len(report.Drift) > 0 {
		t.Errorf("drift after a boot: %v, %v", report.Drift, err)
	}
	h.login(t)
}

func (h *auditedHost) strict(t *testing.T) {
	ctx, m := within(t, 10*time.Minute), h.m
	enter(ctx, t, m, 0, "pgha", "harden", "apply", "--yes", "--profile", "strict")
	if err := m.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	enter(ctx, t, m, 0, "pgha", "harden", "check", "--profile", "strict")
	h.login(t)
}

func (h *auditedHost) revert(t *testing.T) {
	ctx, m := within(t, 10*time.Minute), h.m
	if out := enter(ctx, t, m, 1, "pgha", "harden", "revert", "--yes"); !strings.Contains(out, "--force") {
		t.Error("revert takes away what somebody had added, or does not say how")
	}
	enter(ctx, t, m, 0, "pgha", "harden", "revert", "--yes", "--force")
	sameDigest(t, h.before, hostDigest(ctx, t, m))
	must(ctx, t, m, "test", "!", "-e", "/var/lib/pgha/harden")
	h.login(t)
	if err := m.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	h.login(t)
	sameDigest(t, h.before, hostDigest(ctx, t, m))
}

// changedSince has somebody change a file that pgha has changed: neither apply nor
// revert touches it, and both show the difference.
func (h *auditedHost) changedSince(t *testing.T) {
	ctx, m := within(t, 10*time.Minute), h.m
	h.editSSHConfig(ctx, t)
	changed := hostDigest(ctx, t, m)
	for _, verb := range []string{"apply", "revert"} {
		out := enter(ctx, t, m, 1, "pgha", "harden", verb, "--yes")
		if !strings.Contains(out, "+ClientAliveCountMax 30") || !strings.Contains(out, "--force") {
			t.Errorf("%s does not show what was changed, or not what to do", verb)
		}
		sameDigest(t, changed, hostDigest(ctx, t, m))
	}
	enter(ctx, t, m, 0, "pgha", "harden", "apply", "--yes", "--force")
	enter(ctx, t, m, 0, "pgha", "harden", "check")
}

// operatorsKey gives the machine an operator, who has a key, and a password for sudo.
func operatorsKey(ctx context.Context, t *testing.T, m *machine.Machine) ssh.Signer {
	t.Helper()
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	signer, err := ssh.NewSignerFromKey(private)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "authorized_keys")
	if err := os.WriteFile(file, ssh.MarshalAuthorizedKey(signer.PublicKey()), 0o600); err != nil {
		t.Fatal(err)
	}
	must(ctx, t, m, "useradd", "--create-home", "--shell", "/bin/bash", "--groups", "sudo", "ops")
	must(ctx, t, m, "chmod", "0700", "/home/ops") // else harden has something to say that it leaves to ops
	must(ctx, t, m, "sh", "-c", "echo ops:"+password+" | chpasswd")
	if err := m.Copy(file, "/home/ops/.ssh/authorized_keys"); err != nil {
		t.Fatal(err)
	}
	must(ctx, t, m, "chown", "--recursive", "ops:ops", "/home/ops/.ssh")
	return signer
}

// sshRun logs in from outside the machine, runs a command and returns what it prints.
func sshRun(ctx context.Context, t *testing.T, n *machine.Net, m *machine.Machine, key ssh.Signer, command string) string {
	t.Helper()
	addr := net.JoinHostPort(m.Addr(), "22")
	conn, err := n.Dial(ctx, "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// The machine was made a moment ago and nobody is between.
	config := &ssh.ClientConfig{User: "ops", Auth: []ssh.AuthMethod{ssh.PublicKeys(key)}, HostKeyCallback: ssh.InsecureIgnoreHostKey(), Timeout: time.Minute}
	c, channels, requests, err := ssh.NewClientConn(conn, addr, config)
	if err != nil {
		t.Fatalf("log in: %v", err)
	}
	client := ssh.NewClient(c, channels, requests)
	defer client.Close()
	session, err := client.NewSession()
	if err != nil {
		t.Fatalf("open session: %v", err)
	}
	defer session.Close()
	var stderr bytes.Buffer
	session.Stderr = &stderr
	out, err := session.Output(command)
	if err != nil {
		t.Fatalf("run %q over ssh: %v: %s%s", command, err, out, stderr.String())
	}
	return strings.TrimSpace(string(out))
}

// digestScript prints a line for everything below /etc, with what it is, its mode,
// owner and content, for parameters of the network, mounts, and units.
const digestScript = `cd /etc
find . -mindepth 1 ! -type f -printf '%p %y %#m %U:%G %l\n'
find . -type f -printf '%p f %#m %U:%G\n'
find . -type f -exec sha256sum {} + | sed -E 's/^(\S+)  (.*)/\2 \1/'
grep -r . /proc/sys/net/ipv4/conf/all /proc/sys/net/ipv4/conf/default /proc/sys/net/ipv4/conf/eth0 /proc/sys/net/ipv6/conf/all /proc/sys/net/ipv6/conf/default /proc/sys/net/ipv6/conf/eth0 2>/dev/null | grep -v secret
findmnt --noheadings --output VFS-OPTIONS --mountpoint /dev/shm
systemctl list-unit-files --no-legend --no-pager | awk '{ print "unit", $1, $2 }'
systemctl list-units --no-legend --no-pager --plain --type=service,timer,socket --state=running,waiting,listening | awk '{ print "active", $1 }'
find /var/log /home /root /var/spool/cron -maxdepth 1 -printf '%p %#m %u:%g\n'
dpkg-query --show --showformat='package ${Package} ${db:Status-Status}\n'`

// volatile are things that change by themselves, or by any installation of a package.
var volatile = []string{
	"./ld.so.cache ", "./passwd- ", "./group- ", "./shadow- ", "./gshadow- ", "./subuid- ", "./subgid- ", "./.pwd.lock ", "./resolv.conf ",
	"active sshd-unix-local.socket", // of systemd's own, on Debian 13, from the next boot after sshd was installed
}

// hostDigest returns the state of the machine, a line for each thing.
func hostDigest(ctx context.Context, t *testing.T, m *machine.Machine) map[string]string {
	t.Helper()
	digest := map[string]string{}
	for line := range strings.Lines(must(ctx, t, m, "sh", "-c", digestScript)) {
		line = strings.TrimRight(line, "\n")
		skip := false
		for _, prefix := range volatile {
			skip = skip || strings.HasPrefix(line, prefix)
		}
		if !skip {
			digest[line] = ""
		}
	}
	if len(digest) < 500 {
		t.Fatalf("only %d lines in the digest", len(digest))
	}
	return digest
}

func sameDigest(t *testing.T, before, after map[string]string) {
	t.Helper()
	var out strings.Builder
	for line := range before {
		if _, ok := after[line]; !ok {
			fmt.Fprintf(&out, "- %s\n", line)
		}
	}
	for line := range after {
		// Logs that were begun meanwhile stay.
		if _, ok := before[line]; !ok && !strings.HasPrefix(line, "/var/log/") {
			fmt.Fprintf(&out, "+ %s\n", line)
		}
	}
	if out.Len() > 0 {
		t.Errorf("the host is not the same:\n%s", out.String())
	}
}
