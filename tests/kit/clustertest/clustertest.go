// Package clustertest provides the pgha binary, lab clusters and assertions for the cluster test suites.
package clustertest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Main runs the tests with *bin set to the program under test: a copy of PGHA_BIN, or a fresh build. It returns the exit status.
func Main(m *testing.M, bin *string) int {
	code, err := run(m, bin)
	if err != nil {
		fmt.Fprintln(os.Stderr, "prepare the program under test:", err)
		return 1
	}
	return code
}

func run(m *testing.M, bin *string) (code int, err error) {
	dir, err := os.MkdirTemp("", "pgha-test-")
	if err != nil {
		return 0, fmt.Errorf("make directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := os.Chmod(dir, 0o755); err != nil {
		return 0, fmt.Errorf("set mode of directory: %w", err)
	}
	*bin = filepath.Join(dir, "pgha")
	cmd := exec.Command("go", "build", "-trimpath", "-o", *bin, "pgha/cmd/pgha")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if prebuilt := os.Getenv("PGHA_BIN"); prebuilt != "" {
		// pgBackRest runs pgha as the postgres user, which cannot enter a private home directory.
		cmd = exec.Command("install", "-m", "755", prebuilt, *bin)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%s: %w: %s", cmd, err, out)
	}
	if hasOwnClocks(suiteOptions) {
		*bin, err = withShiftedClock(*bin)
		if err != nil {
			return 0, err
		}
	}
	return runAll(m)
}

// runAll runs the tests and destroys their shared cluster.
func runAll(m *testing.M) (code int, err error) {
	code = m.Run()
	if err := destroyShared(); err != nil {
		return 0, err
	}
	return code, nil
}
