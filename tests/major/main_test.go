//go:build full

package major

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/internal/lab"
	"pgha/tests/cache"
	"pgha/tests/clustertest"
)

//go:embed root.sh
var rootScript string

//go:embed enter.sh
var enterScript string

// inRoot is set for the tests that run in the root file system.
const inRoot = "PGHA_IN_ROOT"

// bin is the program under test: PGHA_BIN.
var bin string

// The versions between which the tests go: PGHA_FROM and PGHA_TO.
var from, to = cmp.Or(os.Getenv("PGHA_FROM"), "15"), cmp.Or(os.Getenv("PGHA_TO"), "17")

func TestMain(m *testing.M) {
	lab.MaybeInit()
	if os.Getenv(inRoot) != "" {
		os.Exit(clustertest.Main(m, &bin))
	}
	code, err := enter()
	if err != nil {
		fmt.Fprintln(os.Stderr, "prepare hosts with two versions of PostgreSQL:", err)
		code = 1
	}
	os.Exit(code)
}

// enter runs this program in the root file system, which is made first if it is not there, and
// returns its exit status.
func enter() (code int, err error) {
	program := os.Getenv("PGHA_BIN")
	if program == "" {
		return 0, errors.New("PGHA_BIN names no program to test: make major")
	}
	root, err := makeRoot()
	if err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "pgha-major-")
	if err != nil {
		return 0, fmt.Errorf("make directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	own, err := os.Executable()
	if err != nil {
		return 0, fmt.Errorf("find this program: %w", err)
	}
	// go's log of what a test has read is of no use in another root.
	args := slices.DeleteFunc(slices.Clone(os.Args[1:]), func(a string) bool { return strings.HasPrefix(a, "-test.testlogfile") })
	cmd := exec.Command("/bin/sh", append([]string{"-c", enterScript, "enter", root, dir, own, program}, args...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	var exit *exec.ExitError
	if err := cmd.Run(); err != nil && !errors.As(err, &exit) {
		return 0, fmt.Errorf("enter the root file system: %w", err)
	}
	return cmd.ProcessState.ExitCode(), nil
}

// makeRoot returns the root file system, which takes some minutes the first time.
func makeRoot() (string, error) {
	root := filepath.Join(cache.Dir(), "postgres-"+from+"-"+to+"-cron")
	if _, err := os.Stat(root); !errors.Is(err, fs.ErrNotExist) {
		return root, err
	}
	tmp := root + ".tmp"
	if err := errors.Join(os.MkdirAll(cache.Dir(), 0o755), os.RemoveAll(tmp)); err != nil {
		return "", fmt.Errorf("make root file system cache: %w", err)
	}
	cmd := exec.Command("/bin/sh", "-c", rootScript, "root.sh", tmp, from, to)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out[max(0, len(out)-4096):])
	}
	return root, os.Rename(tmp, root)
}
