package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pgha/tests/kit/cache"
	"pgha/tests/kit/machine"
)

//go:embed enter.sh
var enterScript string

// goPaths is a part of the output of go env.
type goPaths struct{ GOROOT, GOCACHE, GOMODCACHE, GOTMPDIR, GOMOD string }

// enter replaces this process with the command, so that signals and the exit status need no relay.
func enter(root, suite string, command []string) error {
	if _, err := os.Stat(root); err != nil {
		return fmt.Errorf("%w: run make deps SYSTEM=%s", err, suite)
	}
	paths, err := readGoPaths()
	if err != nil {
		return err
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	shared := strings.Join(sharedDirectories(paths), "\n")
	args := []string{unshare, "--mount", "--propagation=private", "/bin/sh", "-c", enterScript, "enter.sh", root, shared}
	variables := []string{
		"PATH=" + paths.GOROOT + "/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
		"GOCACHE=" + paths.GOCACHE,
		"GOMODCACHE=" + paths.GOMODCACHE,
		"LANG=C.UTF-8", // the system lacks the machine's locales
		machine.SuiteEnv + "=" + suite,
	}
	return syscall.Exec(unshare, slices.Concat(args, variables, command), os.Environ())
}

func readGoPaths() (paths goPaths, err error) {
	cmd := exec.Command("go", "env", "-json", "GOROOT", "GOCACHE", "GOMODCACHE", "GOTMPDIR", "GOMOD")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return paths, fmt.Errorf("%s: %w", cmd, err)
	}
	err = json.Unmarshal(out, &paths)
	return paths, err
}

// sharedDirectories returns the machine's directories that the system sees under the same names, each after its parents.
func sharedDirectories(paths goPaths) []string {
	repository := filepath.Dir(paths.GOMOD)
	dirs := []string{"/tmp", "/var/tmp", os.TempDir(), cache.Dir(), repository, paths.GOROOT, paths.GOCACHE, paths.GOMODCACHE}
	if paths.GOTMPDIR != "" {
		dirs = append(dirs, paths.GOTMPDIR)
	}
	dirs = append(dirs, historyDirectories()...)
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// historyDirectories returns where git keeps the history that the upgrade tests read. A linked worktree keeps it elsewhere, and a clone
// may borrow objects from another. Errors are ignored, because those tests report a missing history themselves.
func historyDirectories() (dirs []string) {
	common, err := exec.Command("git", "-c", "safe.directory=*", "rev-parse", "--path-format=absolute", "--git-common-dir").Output()
	if err != nil {
		return nil
	}
	counts, _ := exec.Command("git", "-c", "safe.directory=*", "-c", "core.quotePath=false", "count-objects", "-v").Output()
	for line := range strings.Lines(string(counts)) {
		if dir, ok := strings.CutPrefix(line, "alternate: "); ok && filepath.IsAbs(dir) {
			dirs = append(dirs, strings.TrimSpace(dir))
		}
	}
	return append(dirs, strings.TrimSpace(string(common)))
}
