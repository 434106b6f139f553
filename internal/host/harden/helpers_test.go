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

// fakeRunner fakes commands whose effects are not files.
type fakeRunner struct {
	state    map[string]string // read by "get NAME", written by "set NAME VALUE"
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

// newTestHost returns a host rooted in a temporary directory.
func newTestHost(t testing.TB) (*Host, *fakeRunner) {
	t.Helper()
	f := &fakeRunner{state: map[string]string{}, fails: map[string]bool{}}
	// Use tmpfs: every step is synced, which is slow on a disk.
	root, err := os.MkdirTemp("/dev/shm", "pgha-harden-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(root) })
	return &Host{Root: root, Dir: DefaultDir, Run: f.run}, f
}

// withRules replaces all rules for the duration of the test.
func withRules(t testing.TB, rules ...Rule) {
	t.Helper()
	old := ruleGroups
	ruleGroups = []func() []Rule{func() []Rule { return rules }}
	t.Cleanup(func() { ruleGroups = old })
}

// writeFile creates a file on the host, with its parent directories.
func writeFile(t testing.TB, h *Host, path, content string, mode os.FileMode) {
	t.Helper()
	full := h.Path(path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(full), 0o755),
		os.WriteFile(full, []byte(content), 0o600), os.Chmod(full, mode)); err != nil {
		t.Fatal(err)
	}
}

// snapshot describes every path on the host except the lock and pgha's own directory.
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
			attributes, err := readXattrs(path)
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

func assertEqual(t interface {
	Helper()
	Errorf(format string, args ...any)
}, label string, want, got any) {
	t.Helper()
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("%s (-want +got):\n%s", label, d)
	}
}

func mustApply(t testing.TB, h *Host, o Options) Report {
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
