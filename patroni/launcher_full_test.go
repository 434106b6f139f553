//go:build full

package patroni

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"pgha/tests/cache"
)

// TestLauncherStarts starts each Patroni that Debian has. The launcher proves what it
// replaces, and says nothing when all is as expected.
func TestLauncherStarts(t *testing.T) {
	installed, err := ModuleVersion()
	must(t, err)
	launcher := filepath.Join(t.TempDir(), "launcher.py")
	must(t, WriteLauncher(filepath.Dir(launcher)))
	python, args, err := Interpreter("/usr/bin/patroni")
	must(t, err)
	for suite, modules := range map[string]string{"installed": "", "trixie": debianPatroni(t, "trixie")} {
		t.Run(suite, func(t *testing.T) {
			var stdout, stderr bytes.Buffer
			cmd := exec.Command(python, append(args, launcher, "--version")...)
			cmd.Env = []string{"PYTHONPATH=" + modules, "PYTHONDONTWRITEBYTECODE=1"}
			cmd.Stdout, cmd.Stderr = &stdout, &stderr
			if err := cmd.Run(); err != nil || stderr.Len() > 0 {
				t.Fatalf("%v, and it complains: %s", err, &stderr)
			}
			v, err := ParseVersion(stdout.String())
			if err != nil || v.Supported() != nil || modules == "" && v != installed || modules != "" && v.Major < 4 {
				t.Errorf("it says %q, %v", &stdout, err)
			}
		})
	}
}

// debianPatroni returns where the Python modules of the Patroni of a Debian release
// are. They are fetched once, from the mirror that the host's apt uses.
func debianPatroni(t *testing.T, suite string) string {
	t.Helper()
	dir := filepath.Join(cache.Dir(), "patroni-"+suite)
	modules := filepath.Join(dir, "usr/lib/python3/dist-packages")
	if cache.Fresh(dir + ".made") {
		return modules
	}
	scratch := t.TempDir()
	script := `set -e
cd "$1"
. /etc/os-release
mirror=$(apt-get indextargets --format '$(REPO_URI) $(RELEASE) $(COMPONENT)' 'Identifier: Packages' |
	awk -v c="$VERSION_CODENAME" '$2 == c && $3 == "main" { print $1; exit }')
[ -n "$mirror" ] || { echo "the apt sources of this host have no Debian main: add it to /etc/apt/sources.list.d"; exit 1; }
mkdir -p lists/partial cache/archives/partial
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $2 main" > sources.list
apt() {
	apt-get -q -o Dir::Etc::sourcelist="$PWD/sources.list" -o Dir::Etc::sourceparts=/dev/null -o Dir::State::lists="$PWD/lists" \
		-o Dir::Cache="$PWD/cache" -o APT::Sandbox::User=root -o Acquire::Languages=none \
		-o Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false -o Acquire::Retries=5 "$@"
}
apt update
apt download patroni/"$2"
rm -rf "$3"
dpkg-deb -x patroni_*.deb "$3"
touch "$3.made"`
	must(t, os.MkdirAll(filepath.Dir(dir), 0o755))
	if out, err := exec.CommandContext(t.Context(), "/bin/sh", "-c", script, "sh", scratch, suite, dir).CombinedOutput(); err != nil {
		t.Fatalf("fetch the Patroni of %s: %v\n%s", suite, err, out)
	}
	return modules
}
