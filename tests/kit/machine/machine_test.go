//go:build full

package machine

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
)

// TestMachine checks the basics on which all machine tests rely. It also builds the shared root file system, if missing, while
// other packages compile.
func TestMachine(t *testing.T) {
	m := NewNet(t).Boot(t, "alpha")
	must := func(args ...string) string {
		t.Helper()
		out, err := m.Run(t.Context(), args...)
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return strings.TrimSpace(out)
	}
	if got := must("cat", "/proc/1/comm"); got != "systemd" {
		t.Errorf("PID 1 is %q, want systemd", got)
	}
	if got := must("hostname"); got != m.Name() {
		t.Errorf("the host name is %q", got)
	}

	t.Setenv("PGHA_LEAK", "1")
	if env := must("env"); strings.Contains(env, "PGHA_LEAK") {
		t.Errorf("the test's environment reached the machine:\n%s", env)
	}
	out, err := m.Run(t.Context(), "sh", "-c", "echo out; echo err >&2; exit 3")
	if want := "out\nerr\n"; out != want {
		t.Errorf("output is %q, want %q", out, want)
	}
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 3 {
		t.Errorf("error is %v, want exit status 3", err)
	}

	install := []string{"apt-get", "install", "--yes", "--quiet"}
	if out := must(append(append(install, "--print-uris"), Packages...)...); strings.Contains(out, "://") {
		t.Errorf("apt would download:\n%s", out)
	}
	must("apt-get", "update")
	must(append(install, "nftables")...)
}
