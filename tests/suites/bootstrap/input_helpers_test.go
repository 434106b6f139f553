//go:build full

package bootstrap

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/model/cluster"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// commandTimeout limits one command. It allows for a machine that is busy with other clusters.
const commandTimeout = 4 * time.Minute

// badInputCase is a command that pgha must reject with one error and a nonzero exit code, without changing anything.
type badInputCase struct {
	name  string
	args  []string
	want  []string                        // substrings of the error
	setup func(t *testing.T, h *lab.Host) // injects the fault until cleanup
	user  string                          // root if empty
}

// checkRejected runs each case on host. extraState, if set, returns further state that must not change, such as the member list.
func checkRejected(t *testing.T, bed *testbed.Bed, host string, cases []badInputCase, extraState func(t *testing.T) any) {
	t.Helper()
	for _, r := range cases {
		t.Run(r.name, func(t *testing.T) {
			h := bed.Host(host)
			if r.setup != nil {
				r.setup(t, h)
			}
			snapshot := func() any {
				state := []any{snapshotHost(t, h)}
				if extraState != nil {
					state = append(state, extraState(t))
				}
				return state
			}
			before := snapshot()
			out, stderr, code := runPghaAs(t, h, r.user, r.args...)
			if code != 1 {
				t.Errorf("exit status %d, want 1", code)
			}
			if out != "" {
				t.Errorf("it printed %q", out)
			}
			if n := strings.Count("\n"+stderr, "\npgha: "); n != 1 {
				t.Errorf("%d errors, want one", n)
			}
			for _, w := range r.want {
				if !strings.Contains(stderr, w) {
					t.Errorf("the error does not say %q", w)
				}
			}
			if t.Failed() {
				t.Logf("pgha %s said:\n%s", strings.Join(r.args, " "), stderr)
			}
			if diff := cmp.Diff(before, snapshot()); diff != "" {
				t.Errorf("something was changed (-before +after):\n%s", diff)
			}
		})
	}
}

// runPghaAs runs pgha on a host as user and accepts any exit code.
func runPghaAs(t *testing.T, h *lab.Host, user string, args ...string) (out, errs string, code int) {
	t.Helper()
	ctx := timeoutCtx(t, commandTimeout)
	cmd := h.Command(ctx, bin, args...)
	if user != "" {
		cmd = h.CommandAs(ctx, user, bin, args...)
	}
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) || ctx.Err() != nil {
		t.Fatalf("run pgha %v: %v: %s", args, err, stderr.String())
	}
	return stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()
}

// isVolatilePath reports whether a running node changes path on its own. That applies to its data, its observations of peers
// (including timeouts on a busy machine) and the read offsets of its children's logs.
func isVolatilePath(path string) bool {
	path = clustertest.FinalPath(path)
	switch path {
	case "/var/lib/pgha/etcd", "/var/lib/pgha/postgres", "/var/lib/pgha/marks.json",
		"/var/lib/pgha/last-known.json", "/var/lib/pgha/contact.json", "/var/lib/pgha/spare":
		return true
	}
	return filepath.Ext(path) == ".tail"
}

// expiringRulesRE matches the gate's time guard and the ports of the gate and the bypass, which follow the write lease.
var expiringRulesRE = regexp.MustCompile(`(?m)^\t*(meta time < .*|elements = \{ \d+ timeout [^}]*\})\n`)

// snapshotHost returns the host state that bad input must not change: file modes and contents, firewall rules and processes.
func snapshotHost(t *testing.T, h *lab.Host) map[string]string {
	t.Helper()
	procs, err := h.Processes()
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, p := range procs {
		names = append(names, p.Comm)
	}
	program := filepath.Base(bin)
	daemonRunning := slices.Contains(names, program[:min(len(program), 15)]) // the kernel truncates the name
	state := map[string]string{}
	if !daemonRunning { // a running node's processes vary
		slices.Sort(names)
		state["processes"] = strings.Join(names, " ")
	}
	rules, err := h.Run(timeoutCtx(t, commandTimeout), "nft", "-s", "list", "ruleset")
	if err != nil {
		t.Fatal(err)
	}
	state["firewall"] = expiringRulesRE.ReplaceAllString(rules, "")
	for _, dir := range []string{"/etc/pgha", "/var/lib/pgha", "/run/pgha"} {
		snapshotTree(t, h, dir, state, func(path string) bool { return daemonRunning && isVolatilePath(path) })
	}
	delete(state, "/run/pgha/pgha.lock") // pgha run writes its process ID there before it reads the node's files
	return state
}

// snapshotTree adds the mode and hash of each file under dir to state, except for paths and subtrees that match skip.
func snapshotTree(t *testing.T, h *lab.Host, dir string, state map[string]string, skip func(string) bool) {
	t.Helper()
	root := h.Path("/")
	err := filepath.WalkDir(h.Path(dir), func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		name := strings.TrimPrefix(path, strings.TrimSuffix(root, "/"))
		switch {
		case skip(name) && d.IsDir():
			return filepath.SkipDir
		case skip(name):
			return nil
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		state[name] = info.Mode().String()
		if info.Mode().IsRegular() {
			data, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			state[name] += fmt.Sprintf(" %x", sha256.Sum256(data))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// etcdSnapshotter returns a function that maps each of the cluster's etcd keys to its modification revision.
func etcdSnapshotter(c *clientv3.Client) func(t *testing.T) any {
	return func(t *testing.T) any {
		t.Helper()
		resp, err := c.Get(timeoutCtx(t, commandTimeout), cluster.Root, clientv3.WithPrefix())
		if err != nil {
			t.Fatal(err)
		}
		keys := map[string]int64{}
		for _, kv := range resp.Kvs {
			keys[string(kv.Key)] = kv.ModRevision
		}
		return keys
	}
}

// mountOver hides path under a bind mount of source, or under an empty tmpfs if source is "".
func mountOver(path, source string) func(*testing.T, *lab.Host) {
	return func(t *testing.T, h *lab.Host) {
		t.Helper()
		args := []string{"--bind", source, path}
		if source == "" {
			args = []string{"-t", "tmpfs", "tmpfs", path}
		}
		runOnHost(t, h, "mount", args...)
		t.Cleanup(func() { runOnHost(t, h, "umount", path) })
	}
}

// runOnHost runs a program that must succeed. It is safe to call during cleanup.
func runOnHost(t *testing.T, h *lab.Host, path string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), commandTimeout)
	defer cancel()
	if _, err := h.Run(ctx, path, args...); err != nil {
		t.Errorf("run %s %v: %v", path, args, err)
	}
}

func chainSetups(steps ...func(*testing.T, *lab.Host)) func(*testing.T, *lab.Host) {
	return func(t *testing.T, h *lab.Host) {
		t.Helper()
		for _, f := range steps {
			f(t, h)
		}
	}
}

// withFile writes a file on the host. Cleanup restores any original.
func withFile(path, text string) func(*testing.T, *lab.Host) {
	return func(t *testing.T, h *lab.Host) {
		t.Helper()
		moveAsideUntilCleanup(t, h, path)
		if err := os.MkdirAll(filepath.Dir(h.Path(path)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(h.Path(path), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// withEditedFile replaces the only occurrence of old in a file until the test ends.
func withEditedFile(path, old, replacement string) func(*testing.T, *lab.Host) {
	return func(t *testing.T, h *lab.Host) {
		t.Helper()
		data, err := os.ReadFile(h.Path(path))
		if err != nil || strings.Count(string(data), old) != 1 {
			t.Fatalf("%s does not hold %q once (%v):\n%s", path, old, err, data)
		}
		withFile(path, strings.Replace(string(data), old, replacement, 1))(t, h)
	}
}

// withoutPath removes a file or directory until the test ends.
func withoutPath(path string) func(*testing.T, *lab.Host) {
	return func(t *testing.T, h *lab.Host) {
		t.Helper()
		moveAsideUntilCleanup(t, h, path)
	}
}

// moveAsideUntilCleanup moves path aside if it exists. Cleanup deletes any replacement and restores the original.
func moveAsideUntilCleanup(t *testing.T, h *lab.Host, path string) {
	t.Helper()
	aside := "/run/aside-" + filepath.Base(path)
	_, err := os.Lstat(h.Path(path))
	existed := err == nil
	toRemove := []string{path}
	for dir := filepath.Dir(path); dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Lstat(h.Path(dir)); errors.Is(err, fs.ErrNotExist) {
			toRemove = append(toRemove, dir)
		}
	}
	if existed {
		runOnHost(t, h, "mv", path, aside)
	}
	t.Cleanup(func() {
		runOnHost(t, h, "rm", append([]string{"-rf"}, toRemove...)...)
		if existed {
			runOnHost(t, h, "mv", aside, path)
		}
	})
}

// withServer runs a server on the host until the test ends, and waits until it listens on addr.
func withServer(addr, path string, args ...string) func(*testing.T, *lab.Host) {
	return func(t *testing.T, h *lab.Host) {
		t.Helper()
		// t's context is canceled before the cleanup that kills and waits for the server.
		cmd := h.Command(context.WithoutCancel(t.Context()), path, args...)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := h.Signal(cmd, syscall.SIGKILL); err != nil {
				t.Error(err)
			}
			_ = cmd.Wait() // it was killed
		})
		err := testbed.Until(timeoutCtx(t, commandTimeout), path+" to listen", func() error {
			c, err := h.Dial(t.Context(), "tcp", addr)
			if err != nil {
				return err
			}
			return c.Close()
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// withAddress assigns another host's address to the host until the test ends.
func withAddress(addr string) func(*testing.T, *lab.Host) {
	return func(t *testing.T, h *lab.Host) {
		t.Helper()
		runOnHost(t, h, "ip", "addr", "add", addr+"/32", "dev", "lo")
		t.Cleanup(func() { runOnHost(t, h, "ip", "addr", "del", addr+"/32", "dev", "lo") })
	}
}

func apiAddr(bed *testbed.Bed, host string) string { return net.JoinHostPort(bed.Addr(host), "8432") }
