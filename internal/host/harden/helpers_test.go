package harden

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// fakeRunner stands for the commands of a host whose effect is not a file.
type fakeRunner struct {
	state    map[string]string // what "get NAME" prints and "set NAME VALUE" changes
	fails    map[string]bool   // commands that fail
	commands []string
}

func (f *fakeRunner) run(_ context.Context, args ...string) (string, error) {
	text := strings.Join(args, " ")
	f.commands = append(f.commands, text)
	if f.fails[text] {
		return "", fmt.Errorf("run %s: it fails", text)
	}
	switch args[0] {
	case "get":
		return f.state[args[1]] + "\n", nil
	case "set":
		f.state[args[1]] = args[2]
	case "systemd-detect-virt":
		return "none\n", nil
	}
	return "", nil
}

// treeHost is a host that is a tree of the test.
func treeHost(t testing.TB) (*Host, *fakeRunner) {
	t.Helper()
	f := &fakeRunner{state: map[string]string{}, fails: map[string]bool{}}
	// In memory: every step is synced, which takes its time on a disk.
	root, err := os.MkdirTemp("/dev/shm", "pgha-harden-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(root) })
	return &Host{Root: root, Dir: DefaultDir, Run: f.run}, f
}

// withRules has the engine know these rules alone.
func withRules(t testing.TB, rules ...Rule) {
	t.Helper()
	old := groups
	groups = []func() []Rule{func() []Rule { return rules }}
	t.Cleanup(func() { groups = old })
}

// put makes a file of the host, and the directories above it.
func put(t testing.TB, h *Host, path, content string, mode os.FileMode) {
	t.Helper()
	full := h.Path(path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(full), 0o755), os.WriteFile(full, []byte(content), 0o600), os.Chmod(full, mode)); err != nil {
		t.Fatal(err)
	}
}

// snapshot is all that a host's tree holds but the lock and pgha's own directory.
func snapshot(t testing.TB, h *Host) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.Walk(h.Root, func(path string, info os.FileInfo, err error) error {
		if err != nil {
			return err
		}
		rel := strings.TrimPrefix(path, h.Root)
		if rel == "/run" || rel == "/run/pgha-harden.lock" || rel == "/var" || strings.HasPrefix(rel, "/var/lib") {
			return nil
		}
		st := info.Sys().(*syscall.Stat_t)
		text := fmt.Sprintf("%v %d:%d", info.Mode(), st.Uid, st.Gid)
		switch {
		case info.Mode().IsRegular():
			data, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			attributes, err := xattrs(path)
			if err != nil {
				return err
			}
			text += fmt.Sprintf(" %q %v", data, attributes)
		case info.Mode()&os.ModeSymlink != 0:
			target, err := os.Readlink(path)
			if err != nil {
				return err
			}
			text += " -> " + target
		}
		all[rel] = text
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func same(t interface {
	Helper()
	Errorf(format string, args ...any)
}, what string, want, got any) {
	t.Helper()
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("%s (-want +got):\n%s", what, d)
	}
}

func apply(t testing.TB, h *Host, o Options) Report {
	t.Helper()
	if o.Profile == "" {
		o.Profile = Strict
	}
	report, err := Apply(t.Context(), h, o)
	if err != nil {
		t.Fatal(err)
	}
	return report
}
