//go:build full

package major

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/cache"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

//go:embed root.sh
var rootScript string

//go:embed enter.sh
var enterScript string

// inRootEnv is set once the tests run inside the root file system.
const inRootEnv = "PGHA_IN_ROOT"

// bin is the binary under test: PGHA_BIN.
var bin string

// The PostgreSQL major versions under test.
var oldVersion, newVersion = cmp.Or(os.Getenv("PGHA_FROM"), "15"), cmp.Or(os.Getenv("PGHA_TO"), "17")

func TestMain(m *testing.M) {
	lab.MaybeInit()
	clustertest.UseRealDisks()
	if os.Getenv(inRootEnv) != "" {
		os.Exit(clustertest.Main(m, &bin))
	}
	code, err := reexecInRootFS()
	if err != nil {
		fmt.Fprintln(os.Stderr, "prepare hosts with two versions of PostgreSQL:", err)
		code = 1
	}
	os.Exit(code)
}

// reexecInRootFS runs the test binary inside the root file system, which it builds if necessary, and returns the exit status.
func reexecInRootFS() (code int, err error) {
	binary := os.Getenv("PGHA_BIN")
	if binary == "" {
		return 0, errors.New("PGHA_BIN names no program to test: make major")
	}
	root, err := ensureRootFS()
	if err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "pgha-major-")
	if err != nil {
		return 0, fmt.Errorf("make directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	self, err := os.Executable()
	if err != nil {
		return 0, fmt.Errorf("find this program: %w", err)
	}
	// go test's log of accessed files is useless under a different root.
	args := slices.DeleteFunc(slices.Clone(os.Args[1:]), func(a string) bool { return strings.HasPrefix(a, "-test.testlogfile") })
	cmd := exec.Command("/bin/sh", append([]string{"-c", enterScript, "enter", root, dir, self, binary}, args...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	var exit *exec.ExitError
	if err := cmd.Run(); err != nil && !errors.As(err, &exit) {
		return 0, fmt.Errorf("enter the root file system: %w", err)
	}
	return cmd.ProcessState.ExitCode(), nil
}

// ensureRootFS returns the path of the cached root file system. The first build takes several minutes.
func ensureRootFS() (string, error) {
	root := filepath.Join(cache.Dir(), "postgres-"+oldVersion+"-"+newVersion+"-cron")
	return root, cache.BuildRoot(context.Background(), root, rootScript, oldVersion, newVersion)
}
