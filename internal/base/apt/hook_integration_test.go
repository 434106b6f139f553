//go:build integration || full

package apt

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"pgha/tests/kit/must"
)

// TestHookUnderApt runs apt in a private root, without dpkg, and with a script in the place of pgha.
func TestHookUnderApt(t *testing.T) {
	dir := t.TempDir()
	const control = "Package: postgresql-17\nArchitecture: all\nMaintainer: test\nDescription: test\n"
	for name, text := range map[string]string{
		"apt.conf": fmt.Sprintf(`Dir %q; Dir::Bin::dpkg "/bin/true"; APT::Sandbox::User "root";`, dir),
		"pgha":     "#!/bin/sh\ncat >$0.input\nexit $STATUS\n",

		HookPath:              hookConfig(dir + "/pgha"),
		"new/DEBIAN/control":  control + "Version: 17.2\n",
		"var/lib/dpkg/status": control + "Version: 17.1\nStatus: install ok installed\n",

		"var/log/apt/empty": "", "var/lib/apt/lists/partial/empty": "", "var/cache/apt/archives/partial/empty": "",
	} {
		path := filepath.Join(dir, name)
		must.Succeed(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must.Succeed(t, os.WriteFile(path, []byte(text), 0o755))
	}
	must.Succeed(t, exec.CommandContext(t.Context(), "dpkg-deb", "--nocheck", "--build", dir+"/new", dir+"/new.deb").Run())
	t.Setenv("APT_CONFIG", dir+"/apt.conf")
	install := func(status int, flag string, wantSuccess bool) {
		t.Helper()
		t.Setenv("STATUS", fmt.Sprint(status))
		out, err := exec.CommandContext(t.Context(), "apt-get", "install", flag, dir+"/new.deb").CombinedOutput()
		if (err == nil) != wantSuccess {
			t.Fatalf("exit status %d of the hook: %v: %s", status, err, out)
		}
	}
	for status, flag := range map[int]string{0: "--yes", 1: "-qq", HookRefusal: "--quiet"} {
		install(status, flag, status != HookRefusal)
		input, err := os.ReadFile(dir + "/pgha.input")
		must.Succeed(t, err)
		if got := ParseInstallation(string(input)); len(got.ServerPackages(17)) != 1 || got.Asks != (flag == "--quiet") {
			t.Errorf("%s: got %+v", flag, got)
		}
	}
	must.Succeed(t, os.Remove(dir+"/pgha"))
	install(HookRefusal, "--yes", true)
}
