//go:build integration || full

package apt

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/base/remedy"
	"pgha/internal/base/run"
	"pgha/tests/kit/must"
)

// TestFailuresOfRealApt runs apt and dpkg below a temporary root.
func TestFailuresOfRealApt(t *testing.T) {
	root := t.TempDir()
	write := func(name, text string) {
		must.Succeed(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755))
		must.Succeed(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o755))
	}
	for _, name := range []string{"var/lib/dpkg/status", "var/lib/dpkg/updates/.keep", "var/lib/dpkg/info/.keep", "var/log/apt/.keep",
		"var/lib/apt/lists/partial/.keep", "var/cache/apt/archives/partial/.keep", "etc/apt/apt.conf.d/empty", "etc/apt/preferences.d/empty"} {
		write(name, "")
	}
	write("apt.conf", fmt.Sprintf(`Dir "%s"; Dir::State::status "%[1]s/var/lib/dpkg/status"; APT::Sandbox::User "root";
DPkg::Options { "--root=%[1]s"; "--log=%[1]s/log"; "--force-script-chrootless"; "--force-not-root"; };
Acquire::Retries "0"; Acquire::http::Proxy "DIRECT";`, root))
	t.Setenv("APT_CONFIG", filepath.Join(root, "apt.conf"))
	write("etc/apt/sources.list", "deb http://127.0.0.1:1/debian stable main\n")
	updateErr := aptGet(t.Context(), io.Discard, "update", "-o", "APT::Update::Error-Mode=any")
	install := func(name string) error {
		return explainInstallError([]Package{{Name: "a"}}, aptGet(t.Context(), io.Discard, "install", "--yes", name), updateErr)
	}

	if err := install("absent"); !strings.Contains(err.Error(), "Unable to locate package") || !strings.Contains(err.Error(), "A mirror") {
		t.Errorf("without lists: %v", err)
	}

	write("a/DEBIAN/control", "Package: a\nVersion: 1\nArchitecture: all\nMaintainer: a <a@example.com>\nDescription: a\n")
	write("a/DEBIAN/postinst", "#!/bin/sh\nseq 500; echo 'LDAP: Connection timed out'; seq 500; echo 'no such group'; exit 1\n")
	archive := filepath.Join(root, "a.deb")
	_, err := run.Output(t.Context(), "dpkg-deb", "--build", filepath.Join(root, "a"), archive)
	must.Succeed(t, err)
	err = install(archive)
	if !strings.Contains(err.Error(), "no such group") || strings.Contains(err.Error(), "mirror") || errors.Is(err, updateErr) {
		t.Errorf("a failing script: %v", err)
	}

	write("var/lib/dpkg/updates/0001", "")
	if _, command := remedy.Split(install(archive)); command != "dpkg --configure -a" {
		t.Errorf("an interrupted dpkg has the remedy %q", command)
	}
}
