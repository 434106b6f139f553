package apt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestNeedsLegacyZones(t *testing.T) {
	with, without := t.TempDir(), t.TempDir()
	if err := os.MkdirAll(filepath.Join(with, "US/Pacific"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		dir, id, version string
		want             bool
	}{
		{without, "debian", "13", true}, {with, "debian", "13", false},
		{without, "ubuntu", "24.04", true}, {without, "ubuntu", "26.04", true}, {without, "ubuntu", "22.04", false},
		{without, "debian", "12", false}, {without, "other", "13", false}, // these have no such package
	} {
		if got := needsLegacyZones(c.dir, c.id, c.version); got != c.want {
			t.Errorf("%+v: %t", c, got)
		}
	}
}

// runPolicy runs the script like Debian's tools and returns its exit status.
func runPolicy(t *testing.T, path string, args ...string) int {
	t.Helper()
	err := exec.Command(path, args...).Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	if exit != nil {
		return exit.ExitCode()
	}
	return 0
}

func TestPolicyGuard(t *testing.T) {
	path := filepath.Join(t.TempDir(), "policy-rc.d")
	g := policyGuard{path: path}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check := func(when string, ours, others int) {
		t.Helper()
		for _, args := range [][]string{{"postgresql", "start", "15"}, {"--quiet", "haproxy", "restart", ""},
			{"patroni@a.service", "start"}, {"etcd.service", "start"}} {
			if got := runPolicy(t, path, args...); got != ours {
				t.Errorf("%s: %v gives %d, want %d", when, args, got, ours)
			}
		}
		if got := runPolicy(t, path, "ssh.service", "start"); got != others {
			t.Errorf("%s: ssh gives %d, want %d", when, got, others)
		}
	}
	checkAbsent := func(when, path string) {
		t.Helper()
		if _, err := os.Lstat(path); err == nil {
			t.Errorf("%s: %s is there", when, path)
		}
	}

	must(g.install())
	check("without one of the host's", 101, 0)
	must(g.restore())
	checkAbsent("restored to nothing", path)

	original := []byte("#!/bin/sh\n# the host's own\nexit 104\n")
	must(os.WriteFile(path, original, 0o755))
	must(g.install())
	check("with one of the host's", 101, 104)
	must(g.install()) // as if pgha was killed and restarted
	check("installed twice", 101, 104)

	// Simulate a killed pgha by naming an exited process in the script.
	script, err := os.ReadFile(path)
	must(err)
	exited := exec.Command("true")
	must(exited.Run())
	stale := strings.ReplaceAll(string(script), fmt.Sprintf("/proc/%d ", os.Getpid()), fmt.Sprintf("/proc/%d ", exited.Process.Pid))
	must(os.WriteFile(path, []byte(stale), 0o755))
	check("after the end of pgha", 104, 104)

	must(g.restore())
	restored, err := os.ReadFile(path)
	must(err)
	if d := cmp.Diff(string(original), string(restored)); d != "" {
		t.Errorf("restored (-own +restored):\n%s", d)
	}
	checkAbsent("restored", g.backupPath())
}

// TestInstall uses a fake apt-get that records its calls.
func TestInstall(t *testing.T) {
	dir := t.TempDir()
	apt := `#!/bin/sh
echo "$@" >>$TEST_DIR/calls
echo "$DEBIAN_FRONTEND" >>$TEST_DIR/frontends
$TEST_DIR/policy-rc.d postgresql start
echo "policy $?" >>$TEST_DIR/calls
cat $TEST_DIR/createcluster.d/pgha.conf >>$TEST_DIR/dropin
for i in $(seq 100); do echo "line $i"; done
if [ "$TEST_FAIL" = interrupted ] && [ ! -e $TEST_DIR/configured ]; then
	echo "E: dpkg was interrupted, you must manually run 'dpkg --configure -a' to correct the problem." >&2; exit 100
fi
case "$*" in *"$TEST_FAIL"*) echo "E: cannot $TEST_FAIL" >&2; exit 100;; esac
`
	if err := os.WriteFile(filepath.Join(dir, "apt-get"), []byte(apt), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "dpkg"),
		[]byte("#!/bin/sh\ntouch $TEST_DIR/configured\ngrep -q reinstall $TEST_DIR/calls || [ ! -e $TEST_DIR/torn ]\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "dpkg-query"),
		[]byte("#!/bin/sh\necho 'ii  bash'\necho 'iHR perl-base:amd64'\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	// A package is on hold, and apt clears the hold when it changes the package.
	if err := os.WriteFile(filepath.Join(dir, "apt-mark"),
		[]byte("#!/bin/sh\n[ $1 = showhold ] && echo haproxy || echo mark $@ >>$TEST_DIR/calls\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("TEST_DIR", dir)
	i := installer{
		dropIn: filepath.Join(dir, "createcluster.d", "pgha.conf"),
		policy: policyGuard{path: filepath.Join(dir, "policy-rc.d")},
	}
	pkgs := []Package{{Name: "postgresql"}, {Name: "haproxy"}}
	read := func(name string) string {
		t.Helper()
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}

	t.Setenv("TEST_FAIL", "nothing")
	var out bytes.Buffer
	if err := i.install(context.Background(), pkgs, &out); err != nil {
		t.Fatal(err)
	}
	const options = "-q -o DPkg::Lock::Timeout=300 -o DPkg::Use-Pty=0 "
	want := options + "update -o APT::Update::Error-Mode=any\npolicy 101\n" +
		options + "install --yes --no-install-recommends --allow-change-held-packages " +
		"-o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold -- postgresql haproxy\npolicy 101\nmark hold -- haproxy\n"
	if d := cmp.Diff(want, read("calls")); d != "" {
		t.Errorf("calls (-want +got):\n%s", d)
	}
	if got := read("frontends"); got != "noninteractive\nnoninteractive\n" {
		t.Errorf("DEBIAN_FRONTEND: %q", got)
	}
	if got := read("dropin"); got != dropIn+dropIn {
		t.Errorf("drop-in while installing: %q", got)
	}
	if n := strings.Count(out.String(), "line 100\n"); n != 2 {
		t.Errorf("the output was shown %d times of 2", n)
	}

	// A failed update is not an error by itself.
	t.Setenv("TEST_FAIL", "update")
	if err := i.install(context.Background(), pkgs, io.Discard); err != nil {
		t.Errorf("update failed: %v", err)
	}
	t.Setenv("TEST_FAIL", "interrupted")
	if err := i.install(context.Background(), pkgs, io.Discard); err != nil {
		t.Errorf("an installation that was interrupted: %v", err)
	}
	// Interrupted while unpacking a package.
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "torn"), nil, 0o644), os.Remove(filepath.Join(dir, "configured"))); err != nil {
		t.Fatal(err)
	}
	if err := i.install(context.Background(), pkgs, io.Discard); err != nil ||
		!strings.Contains(read("calls"), "--reinstall -- perl-base:amd64\n") {
		t.Errorf("a package that is torn: %v, %s", err, read("calls"))
	}
	// A failing optional package neither blocks the others nor causes an error.
	t.Setenv("TEST_FAIL", "tzdata-legacy")
	optional := Package{Name: "tzdata-legacy", Optional: true}
	if err := i.install(context.Background(), append(pkgs, optional), io.Discard); err != nil ||
		!strings.HasSuffix(read("calls"), "-- postgresql haproxy\npolicy 101\nmark hold -- haproxy\n") {
		t.Errorf("without an optional package: %v, %s", err, read("calls"))
	}
	if err := i.install(context.Background(), []Package{optional}, io.Discard); err != nil {
		t.Errorf("an optional package alone: %v", err)
	}
	t.Setenv("TEST_FAIL", "install")
	err := i.install(context.Background(), pkgs, io.Discard)
	if err == nil {
		t.Fatal("install failed without an error")
	}
	for _, part := range []string{"install postgresql haproxy: apt-get install: exit status 100", "line 100; E: cannot install"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("error does not say %q:\n%v", part, err)
		}
	}
	if strings.Contains(err.Error(), "line 10;") {
		t.Errorf("error carries all of the output:\n%v", err)
	}
	if _, err := os.Lstat(i.policy.path); err == nil {
		t.Error("policy-rc.d was left behind")
	}

	if err := os.Remove(i.dropIn); err != nil {
		t.Fatal(err)
	}
	if err := i.install(context.Background(), pkgs, io.Discard); err == nil {
		t.Error("install failed without an error")
	}
	if _, err := os.Stat(i.dropIn); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("what keeps PostgreSQL's packages from making clusters is left where nothing was installed: %v", err)
	}

	t.Setenv("PATH", t.TempDir())
	err = i.install(context.Background(), pkgs, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "has no apt-get: install postgresql haproxy yourself") {
		t.Errorf("without apt-get: %v", err)
	}
}

func TestInstallCancellation(t *testing.T) {
	dir := t.TempDir()
	started := filepath.Join(dir, "started")
	if err := os.Mkdir(started, 0o755); err != nil {
		t.Fatal(err)
	}
	// The fake runs until SIGTERM and then exits cleanly.
	apt := "#!/bin/sh\ntrap 'echo in good order; exit 3' TERM\nrmdir $TEST_STARTED\nwhile :; do sleep 0.05; done\n"
	if err := os.WriteFile(filepath.Join(dir, "apt-get"), []byte(apt), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	if err := os.WriteFile(filepath.Join(dir, "apt-mark"), []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TEST_STARTED", started)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		for ; ; time.Sleep(5 * time.Millisecond) { // until apt-get runs
			if _, err := os.Stat(started); err != nil {
				cancel()
				return
			}
		}
	}()
	i := installer{dropIn: filepath.Join(dir, "d", "pgha.conf"), policy: policyGuard{path: filepath.Join(dir, "policy-rc.d")}}
	err := i.install(ctx, []Package{{Name: "haproxy"}}, io.Discard)
	if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "in good order") {
		t.Errorf("error is %v", err)
	}
	if _, err := os.Lstat(i.policy.path); err == nil {
		t.Error("policy-rc.d was left behind")
	}
}
