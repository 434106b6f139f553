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

	"pgha/internal/lab/testbed"
	"pgha/tests/systemd/machine"
)

const contrib = "../../contrib"

// byRole makes a cluster of blank hosts as contrib/ansible/README.md says, with one of them
// late, and the power of another cut in the middle.
func (j *journey) byRole(t *testing.T) {
	ctx := within(t, 15*time.Minute)
	a := newAnsible(t, j)
	j.w.PowerOff()
	first := a.start(ctx, t)
	first.says(ctx, t, "Wait for a host that is late")
	if err := j.w.PowerOn(ctx); err != nil {
		t.Fatal(err)
	}
	err := testbed.Until(ctx, "packages to be installed on n1", func() error {
		_, err := j.n1.Run(ctx, "pgrep", "-x", "dpkg")
		return err
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, first.out())
	}
	first.kill()
	j.n1.PowerOff()
	if err := j.n1.PowerOn(ctx); err != nil {
		t.Fatal(err)
	}

	a.run(ctx, t, "changed=[1-9]")
	s := waitHealthy(t, j.all()...)
	if len(s.Members) != 3 || s.Leader != "n1" {
		t.Errorf("the role has made %s with the primary %q", testbed.FormatMembers(s), s.Leader)
	}
	checkInstalled(ctx, t, j.n2)
	neverRan(ctx, t, j.n2)
	must(ctx, t, j.n2, "sh", "-c", "ls /disk/*/data/PG_VERSION")
	a.run(ctx, t, "changed=0")

	j.takeOut(t)
}

// takeOut makes all hosts no nodes any more, one after the other.
func (j *journey) takeOut(t *testing.T) {
	t.Helper()
	ctx := within(t, 5*time.Minute)
	for _, m := range []*machine.Machine{j.w, j.n2, j.n1} {
		enter(ctx, t, m, 0, "pgha", "reset", "--yes")
		if got := show(ctx, t, m, "LoadState"); got != "not-found" {
			t.Errorf("the unit is %s after a reset", got)
		}
		must(ctx, t, m, "sh", "-c", "rm -r /var/lib/pgha/reset-* && rm -rf /var/lib/pgha/postgres/reset-*")
	}
	// On the others, services of the distribution are back.
	if left := ours(ctx, t, j.w); len(left) > 0 {
		t.Errorf("running after the reset: %v", left)
	}
}

// ansible runs the playbook of the documentation, on the bridge.
type ansible struct {
	dir string
	net *machine.Net
}

// newAnsible lays out what the documentation shows, word for word.
func newAnsible(t *testing.T, j *journey) *ansible {
	t.Helper()
	a := &ansible{dir: t.TempDir(), net: j.net}
	text, err := os.ReadFile(contrib + "/ansible/README.md")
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
	roles, err := filepath.Abs(contrib + "/ansible/roles")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Symlink(roles, filepath.Join(a.dir, "roles")), os.Symlink(bin, filepath.Join(a.dir, "pgha"))); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(a.dir, "key")).CombinedOutput(); err != nil {
		t.Fatalf("make key: %v: %s", err, out)
	}
	names := "Host *\n  User root\n  IdentityFile " + a.dir + "/key\n  StrictHostKeyChecking no\n  UserKnownHostsFile /dev/null\n  LogLevel ERROR\n"
	for _, m := range j.all() {
		names += fmt.Sprintf("Host %s\n  HostName %s\n", m.Name(), m.Addr())
		if err := m.Copy(filepath.Join(a.dir, "key.pub"), "/root/.ssh/authorized_keys"); err != nil {
			t.Fatal(err)
		}
	}
	a.write(t, "ssh_config", names)
	return a
}

func (a *ansible) write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(a.dir, file), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// playing is a run of the playbook.
type playing struct {
	cmd  *exec.Cmd
	log  string
	done chan error
}

func (a *ansible) start(ctx context.Context, t *testing.T) *playing {
	t.Helper()
	p := &playing{cmd: a.net.Command(ctx, "ansible-playbook", "-i", "inventory", "site.yml"), log: filepath.Join(a.dir, "log"), done: make(chan error, 1)}
	// Each run has its own, as one that was kept to a host without power would be waited
	// for. The names of sockets are short.
	connections, err := os.MkdirTemp("", "ssh-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(connections) })
	log, err := os.Create(p.log)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }()
	p.cmd.Dir, p.cmd.Stdout, p.cmd.Stderr = a.dir, log, log
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p.cmd.Env = append(os.Environ(), "HOME="+a.dir, "LC_ALL=C.UTF-8", "ANSIBLE_SSH_CONTROL_PATH_DIR="+connections,
		"ANSIBLE_SSH_ARGS=-F "+a.dir+"/ssh_config -o ControlMaster=auto -o ControlPersist=10s")
	if err := p.cmd.Start(); err != nil {
		t.Fatalf("start ansible-playbook: %v", err)
	}
	go func() { p.done <- p.cmd.Wait() }()
	t.Cleanup(p.kill)
	return p
}

// run plays all, and sees to it that each host has what want says in the recap.
func (a *ansible) run(ctx context.Context, t *testing.T, want string) {
	t.Helper()
	start := time.Now()
	p := a.start(ctx, t)
	err := <-p.done
	t.Logf("%.1f s\n%s", time.Since(start).Seconds(), p.out())
	if got := regexp.MustCompile(`(?m)^\S+ +: ok=.*`+want+`.*failed=0`).FindAll(p.out(), -1); err != nil || len(got) != 3 {
		t.Fatalf("the playbook ended with %v, and %s on %d hosts, want 3", err, want, len(got))
	}
}

func (p *playing) out() []byte {
	out, _ := os.ReadFile(p.log)
	return out
}

func (p *playing) says(ctx context.Context, t *testing.T, what string) {
	t.Helper()
	err := testbed.Until(ctx, "ansible to say "+what, func() error {
		if !bytes.Contains(p.out(), []byte(what)) {
			return errors.New(strings.TrimSpace(string(p.out())))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// kill ends a run and its connections, as a computer does that is shut.
func (p *playing) kill() { _ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) }
