//go:build full

package patroni

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"testing"

	"pgha/tests/kit/cache"
	"pgha/tests/kit/must"
)

// TestLauncherStarts starts each Patroni version that Debian ships. The launcher verifies its patches and is silent on success.
func TestLauncherStarts(t *testing.T) {
	installed, err := ModuleVersion()
	must.Succeed(t, err)
	launcher := filepath.Join(t.TempDir(), "launcher.py")
	must.Succeed(t, WriteLauncher(filepath.Dir(launcher)))
	python, args, err := Interpreter("/usr/bin/patroni")
	must.Succeed(t, err)
	trixie := filepath.Join(cache.DebianPackage(t, "trixie", "patroni", false), "usr/lib/python3/dist-packages")
	for suite, modules := range map[string]string{"installed": "", "trixie": trixie} {
		t.Run(suite, func(t *testing.T) {
			var stdout, stderr bytes.Buffer
			cmd := exec.Command(python, append(args, launcher, "--version")...)
			cmd.Env = []string{"PYTHONPATH=" + modules, "PYTHONDONTWRITEBYTECODE=1"}
			cmd.Stdout, cmd.Stderr = &stdout, &stderr
			if err := cmd.Run(); err != nil || stderr.Len() > 0 {
				t.Fatalf("%v, and it complains: %s", err, &stderr)
			}
			v, err := ParseVersion(stdout.String())
			if err != nil || v.CheckSupported() != nil || modules == "" && v != installed || modules != "" && v.Major < 4 {
				t.Errorf("it says %q, %v", &stdout, err)
			}
		})
	}
}

// TestLauncherVerifiesPatchesOnDebian13 covers a Patroni without the old faults, also on a host that has Debian 12's.
func TestLauncherVerifiesPatchesOnDebian13(t *testing.T) {
	t.Setenv("PYTHONPATH", filepath.Join(cache.DebianPackage(t, "trixie", "patroni", false), "usr/lib/python3/dist-packages"))
	t.Setenv("PYTHONDONTWRITEBYTECODE", "1")
	checkPatches(t, Version{Major: 4})
}
