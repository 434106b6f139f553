//go:build full

package systemd_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

const contribDir = "../../../contrib"

// testAnsibleRole bootstraps fresh hosts following contrib/ansible/README.md. One host boots late, and another loses power midway.
func (cs *clusterSuite) testAnsibleRole(t *testing.T) {
	ctx := timeoutContext(t, 15*time.Minute)
	a := newAnsible(t, cs)
	cs.witness.PowerOff()
	first := a.start(ctx, t)
	first.waitForOutput(ctx, t, "Wait for the host to be reachable")
	if err := cs.witness.PowerOn(ctx); err != nil {
		t.Fatal(err)
	}
	err := testbed.Until(ctx, "packages to be installed on n1", func() error {
		_, err := cs.n1.Run(ctx, "pgrep", "-x", "dpkg")
		return err
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, first.output())
	}
	first.kill()
	cs.n1.PowerOff()
	if err := cs.n1.PowerOn(ctx); err != nil {
		t.Fatal(err)
	}

	a.run(ctx, t, "changed=[1-9]")
	s := waitHealthy(t, cs.machines()...)
	if len(s.Members) != 3 || s.Leader != "n1" {
		t.Errorf("the role has made %s with the primary %q", testbed.FormatMembers(s), s.Leader)
	}
	checkInstalled(ctx, t, cs.n2)
	checkServicesNeverStarted(ctx, t, cs.n2)
	mustRun(ctx, t, cs.n2, "sh", "-c", "ls /disk/*/data/PG_VERSION")
	a.run(ctx, t, "changed=0")

	cs.resetAllNodes(t)
}

func (cs *clusterSuite) resetAllNodes(t *testing.T) {
	t.Helper()
	ctx := timeoutContext(t, 5*time.Minute)
	for _, m := range []*machine.Machine{cs.witness, cs.n2, cs.n1} {
		runLogged(ctx, t, m, 0, "pgha", "reset", "--yes")
		if got := unitProperty(ctx, t, m, "LoadState"); got != "not-found" {
			t.Errorf("the unit is %s after a reset", got)
		}
		mustRun(ctx, t, m, "sh", "-c", "rm -r /var/lib/pgha/reset-* && rm -rf /var/lib/pgha/postgres/reset-*")
	}
	// Check only the witness: the data nodes run Debian's services again.
	if remaining := nodeProcesses(ctx, t, cs.witness); len(remaining) > 0 {
		t.Errorf("running after the reset: %v", remaining)
	}
}

// ansible runs the documented playbook from the bridge network.
type ansible struct {
	dir string
	net *machine.Net
}

// newAnsible sets up a directory with the inventory and playbook copied verbatim from the documentation.
func newAnsible(t *testing.T, cs *clusterSuite) *ansible {
	t.Helper()
	a := &ansible{dir: t.TempDir(), net: cs.net}
	text, err := os.ReadFile(contribDir + "/ansible/README.md")
	if err != nil {
		t.Fatal(err)
	}
	for file, lang := range map[string]string{"inventory": "ini", "site.yml": "yaml"} {
		block := regexp.MustCompile("(?s)`" + file + "`[^\n]*:\n\n```" + lang + "\n(.*?)```\n").FindSubmatch(text)
		if block == nil {
			t.Fatalf("contrib/ansible/README.md does not show %s", file)
		}
		a.write(t, file, string(block[1]))
	}
	roles, err := filepath.Abs(contribDir + "/ansible/roles")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Symlink(roles, filepath.Join(a.dir, "roles")), os.Symlink(bin, filepath.Join(a.dir, "pgha"))); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "ssh-keygen", "-q", "-t", "ed25519", "-N", "",
		"-f", filepath.Join(a.dir, "key")).CombinedOutput(); err != nil {
		t.Fatalf("make key: %v: %s", err, out)
	}
	sshConfig := "Host *\n  User root\n  IdentityFile " + a.dir +
		"/key\n  StrictHostKeyChecking no\n  UserKnownHostsFile /dev/null\n  LogLevel ERROR\n"
	for _, m := range cs.machines() {
		sshConfig += fmt.Sprintf("Host %s\n  HostName %s\n", m.Name(), m.Addr())
		if err := m.Copy(filepath.Join(a.dir, "key.pub"), "/root/.ssh/authorized_keys"); err != nil {
			t.Fatal(err)
		}
	}
	a.write(t, "ssh_config", sshConfig)
	return a
}

func (a *ansible) write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(a.dir, file), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

type playbookRun struct {
	cmd  *exec.Cmd
	log  string
	done chan error
}

func (a *ansible) start(ctx context.Context, t *testing.T) *playbookRun {
	t.Helper()
	p := &playbookRun{cmd: a.net.Command(ctx, "ansible-playbook", "-i", "inventory", "site.yml"),
		log: filepath.Join(a.dir, "log"), done: make(chan error, 1)}
	// Use new SSH control sockets for each run, because a persistent connection to a powered-off host would hang. Socket paths
	// must be short.
	controlDir, err := os.MkdirTemp("", "ssh-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(controlDir) })
	log, err := os.Create(p.log)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }()
	p.cmd.Dir, p.cmd.Stdout, p.cmd.Stderr = a.dir, log, log
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p.cmd.Env = append(os.Environ(), "HOME="+a.dir, "LC_ALL=C.UTF-8", "ANSIBLE_SSH_CONTROL_PATH_DIR="+controlDir,
		"ANSIBLE_SSH_ARGS=-F "+a.dir+"/ssh_config -o ControlMaster=auto -o ControlPersist=10s")
	if err := p.cmd.Start(); err != nil {
		t.Fatalf("start ansible-playbook: %v", err)
	}
	go func() { p.done <- p.cmd.Wait() }()
	t.Cleanup(p.kill)
	return p
}

// run runs the playbook and checks that each host's recap line matches want.
func (a *ansible) run(ctx context.Context, t *testing.T, want string) {
	t.Helper()
	start := time.Now()
	p := a.start(ctx, t)
	err := <-p.done
	t.Logf("%.1f s\n%s", time.Since(start).Seconds(), p.output())
	if got := regexp.MustCompile(`(?m)^\S+ +: ok=.*`+want+`.*failed=0`).FindAll(p.output(), -1); err != nil || len(got) != 3 {
		t.Fatalf("the playbook ended with %v, and %s on %d hosts, want 3", err, want, len(got))
	}
}

func (p *playbookRun) output() []byte {
	out, _ := os.ReadFile(p.log)
	return out
}

func (p *playbookRun) waitForOutput(ctx context.Context, t *testing.T, want string) {
	t.Helper()
	err := testbed.Until(ctx, "ansible to say "+want, func() error {
		if !bytes.Contains(p.output(), []byte(want)) {
			return errors.New(strings.TrimSpace(string(p.output())))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// kill terminates the run and its connections, as if the control machine had shut down.
func (p *playbookRun) kill() { _ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) }
