//go:build full && extended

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
	"pgha/tests/kit/machine"
)

const sudoPassword = "correct-Horse-7-battery"

// bootHardeningHost boots a host with the packages that the hardening rules are tested on.
func bootHardeningHost(ctx context.Context, t *testing.T, n *machine.Net, name string) *machine.Machine {
	t.Helper()
	m := n.Boot(t, name)
	aptInstall(ctx, t, m, "--no-install-recommends", "cron", "apparmor")
	return m
}

// TestHarden hardens a host that is not a node, then reverts. The operator's SSH key must work throughout, and every file must
// end up unchanged.
func TestHarden(t *testing.T) {
	h := &hardenSuite{}
	runScenarios(t, h.boot, []scenario{
		{"nothing to revert", nil, h.testNothingToRevert},
		{"unknown profile or rule", nil, h.testUnknownNames},
		{"check and plan change nothing", nil, h.testCheckAndPlanAreReadOnly},
		{"first apply", nil, h.testApply},
		{"second apply", h.ensureApplied, h.testApplyIsIdempotent},
		{"manual edits", h.ensureApplied, h.testManualEdits},
		{"reboot", h.ensureApplied, h.testReboot},
		{"strict", h.ensureApplied, h.testStrictProfile},
		{"forced revert", h.ensureEdited, h.testForcedRevert},
	})
}

// hardenSuite is the machine of TestHarden.
type hardenSuite struct {
	net            *machine.Net
	m              *machine.Machine
	key            ssh.Signer
	originalDigest map[string]string // before any hardening

	// Preconditions that are already established on this machine.
	applied, edited bool
}

func (h *hardenSuite) boot(t *testing.T) []*machine.Machine {
	n, ctx := machine.NewNet(t), timeoutContext(t, 10*time.Minute)
	m := bootHardeningHost(ctx, t, n, "audited")
	if err := m.Copy(bin, installPath); err != nil {
		t.Fatal(err)
	}
	*h = hardenSuite{net: n, m: m, key: createOperator(ctx, t, m)}
	h.checkLogin(t)
	h.originalDigest = hostDigest(ctx, t, m)
	return []*machine.Machine{m}
}

func (h *hardenSuite) checkLogin(t *testing.T) {
	t.Helper()
	if got := sshRun(timeoutContext(t, 5*time.Minute), t, h.net, h.m, h.key,
		"echo "+sudoPassword+" | sudo -S -p '' id -un"); got != "root" {
		t.Errorf("ssh with a key, then sudo, printed %q", got)
	}
}

// ensureApplied provides a host with the default profile.
func (h *hardenSuite) ensureApplied(t *testing.T) {
	t.Helper()
	if !h.applied {
		runLogged(timeoutContext(t, 10*time.Minute), t, h.m, 0, "pgha", "harden", "apply", "--yes")
		h.applied = true
	}
}

// ensureEdited provides a hardened host on which apply --force has overridden manual edits.
func (h *hardenSuite) ensureEdited(t *testing.T) {
	t.Helper()
	if h.edited {
		return
	}
	h.ensureApplied(t)
	ctx := timeoutContext(t, 10*time.Minute)
	h.editSSHConfig(ctx, t)
	runLogged(ctx, t, h.m, 0, "pgha", "harden", "apply", "--yes", "--force")
}

func (h *hardenSuite) editSSHConfig(ctx context.Context, t *testing.T) {
	t.Helper()
	mustRun(ctx, t, h.m, "sed", "-i", "s/^MaxAuthTries 4$/MaxAuthTries 3/", "/etc/ssh/sshd_config")
	mustRun(ctx, t, h.m, "sh", "-c", "echo 'ClientAliveCountMax 30' >/etc/ssh/sshd_config.d/00-pgha.conf")
	h.edited = true
}

func (h *hardenSuite) testNothingToRevert(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.m
	out := runLogged(ctx, t, m, 1, "pgha", "harden", "revert", "--yes")
	if strings.Count(strings.TrimSpace(out), "\n") != 0 || !strings.Contains(out, "nothing to revert") {
		t.Error("not one clear line")
	}
}

func (h *hardenSuite) testUnknownNames(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.m
	for _, args := range [][]string{{"check", "--profile", "paranoid"}, {"apply", "--yes", "--rule", "sshd"}, {"show", "none"}} {
		out := runLogged(ctx, t, m, 1, append([]string{"pgha", "harden"}, args...)...)
		if strings.Count(strings.TrimSpace(out), "\n") != 0 {
			t.Errorf("%v: not one clear line", args)
		}
	}
}

func (h *hardenSuite) testCheckAndPlanAreReadOnly(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.m
	runLogged(ctx, t, m, 2, "pgha", "harden", "check")
	runLogged(ctx, t, m, 0, "pgha", "harden", "plan")
	checkSameDigest(t, h.originalDigest, hostDigest(ctx, t, m))
}

func (h *hardenSuite) testApply(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.m
	h.ensureApplied(t)
	runLogged(ctx, t, m, 0, "pgha", "harden", "check")
	h.checkLogin(t)
	if s := mustRun(ctx, t, m, "/usr/sbin/sshd", "-T"); !strings.Contains(s, "maxauthtries 4\n") ||
		!strings.Contains(s, "permitrootlogin no\n") {
		t.Errorf("sshd runs with other settings:\n%s", s)
	}
}

func (h *hardenSuite) testApplyIsIdempotent(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.m
	applied := hostDigest(ctx, t, m)
	record := mustRun(ctx, t, m, "cat", "/var/lib/pgha/harden/record.json")
	runLogged(ctx, t, m, 0, "pgha", "harden", "apply", "--yes")
	checkSameDigest(t, applied, hostDigest(ctx, t, m))
	if mustRun(ctx, t, m, "cat", "/var/lib/pgha/harden/record.json") != record {
		t.Error("the record is another one")
	}
}

func (h *hardenSuite) testReboot(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.m
	if err := m.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	out := runLogged(ctx, t, m, 0, "pgha", "harden", "check", "--json")
	var report struct{ Drift []harden.Finding }
	if err := json.Unmarshal([]byte(out), &report); err != nil || len(report.Drift) > 0 {
		t.Errorf("drift after a boot: %v, %v", report.Drift, err)
	}
	h.checkLogin(t)
}

func (h *hardenSuite) testStrictProfile(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.m
	runLogged(ctx, t, m, 0, "pgha", "harden", "apply", "--yes", "--profile", "strict")
	if err := m.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	runLogged(ctx, t, m, 0, "pgha", "harden", "check", "--profile", "strict")
	h.checkLogin(t)
}

func (h *hardenSuite) testForcedRevert(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.m
	if out := runLogged(ctx, t, m, 1, "pgha", "harden", "revert", "--yes"); !strings.Contains(out, "--force") {
		t.Error("revert takes away what somebody had added, or does not say how")
	}
	runLogged(ctx, t, m, 0, "pgha", "harden", "revert", "--yes", "--force")
	checkSameDigest(t, h.originalDigest, hostDigest(ctx, t, m))
	mustRun(ctx, t, m, "test", "!", "-e", "/var/lib/pgha/harden")
	h.checkLogin(t)
	if err := m.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	h.checkLogin(t)
	checkSameDigest(t, h.originalDigest, hostDigest(ctx, t, m))
}

// testManualEdits edits a file that pgha has changed. Both apply and revert must leave it alone and show the diff.
func (h *hardenSuite) testManualEdits(t *testing.T) {
	ctx, m := timeoutContext(t, 10*time.Minute), h.m
	h.editSSHConfig(ctx, t)
	changed := hostDigest(ctx, t, m)
	for _, verb := range []string{"apply", "revert"} {
		out := runLogged(ctx, t, m, 1, "pgha", "harden", verb, "--yes")
		if !strings.Contains(out, "+ClientAliveCountMax 30") || !strings.Contains(out, "--force") {
			t.Errorf("%s does not show what was changed, or not what to do", verb)
		}
		checkSameDigest(t, changed, hostDigest(ctx, t, m))
	}
	runLogged(ctx, t, m, 0, "pgha", "harden", "apply", "--yes", "--force")
	runLogged(ctx, t, m, 0, "pgha", "harden", "check")
}

// createOperator creates the user ops with a sudo password, and returns the user's SSH key.
func createOperator(ctx context.Context, t *testing.T, m *machine.Machine) ssh.Signer {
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
	mustRun(ctx, t, m, "useradd", "--create-home", "--shell", "/bin/bash", "--groups", "sudo", "ops")
	mustRun(ctx, t, m, "chmod", "0700", "/home/ops") // avoids a finding that harden leaves to the user
	mustRun(ctx, t, m, "sh", "-c", "echo ops:"+sudoPassword+" | chpasswd")
	if err := m.Copy(file, "/home/ops/.ssh/authorized_keys"); err != nil {
		t.Fatal(err)
	}
	mustRun(ctx, t, m, "chown", "--recursive", "ops:ops", "/home/ops/.ssh")
	return signer
}

// sshRun runs a command over SSH from outside the machine and returns its output.
func sshRun(ctx context.Context, t *testing.T, n *machine.Net, m *machine.Machine, key ssh.Signer, command string) string {
	t.Helper()
	addr := net.JoinHostPort(m.Addr(), "22")
	conn, err := n.Dial(ctx, "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// No host key check: the machine was just created and the connection is direct.
	config := &ssh.ClientConfig{User: "ops", Auth: []ssh.AuthMethod{ssh.PublicKeys(key)},
		HostKeyCallback: ssh.InsecureIgnoreHostKey(), Timeout: time.Minute}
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

// digestScript prints the type, mode, owner and checksum of every file under /etc, and the network sysctls, mounts and units.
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

// volatilePrefixes match digest lines that change spontaneously or with any package installation.
var volatilePrefixes = []string{
	"./ld.so.cache ", "./passwd- ", "./group- ", "./shadow- ", "./gshadow- ", "./subuid- ", "./subgid- ", "./.pwd.lock ", "./resolv.conf ",
	"active sshd-unix-local.socket", // added by Debian 13's systemd at the first boot with sshd
}

// hostDigest returns the machine's state as a set of lines.
func hostDigest(ctx context.Context, t *testing.T, m *machine.Machine) map[string]string {
	t.Helper()
	digest := map[string]string{}
	for line := range strings.Lines(mustRun(ctx, t, m, "sh", "-c", digestScript)) {
		line = strings.TrimRight(line, "\n")
		skip := false
		for _, prefix := range volatilePrefixes {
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

func checkSameDigest(t *testing.T, before, after map[string]string) {
	t.Helper()
	var out strings.Builder
	for line := range before {
		if _, ok := after[line]; !ok {
			fmt.Fprintf(&out, "- %s\n", line)
		}
	}
	for line := range after {
		// New log files may remain.
		if _, ok := before[line]; !ok && !strings.HasPrefix(line, "/var/log/") {
			fmt.Fprintf(&out, "+ %s\n", line)
		}
	}
	if out.Len() > 0 {
		t.Errorf("the host is not the same:\n%s", out.String())
	}
}
