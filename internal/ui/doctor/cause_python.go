package doctor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"pgha/internal/base/remedy"
	"pgha/internal/base/run"
	"pgha/internal/pg/patroni"
)

const systemPython = "/usr/bin/python3"

var defaultPython = regexp.MustCompile(`(?m)^default-version\s*=\s*(python3\.\d+)$`)

// checkPython returns an error if a replacement of the distribution's Python cannot run Patroni. A working one is the operator's choice.
func checkPython(ctx context.Context) error {
	replaced := findReplacedPython("/")
	if replaced == nil || os.Geteuid() != 0 {
		return nil
	}
	python, _, err := patroni.Interpreter(patroni.BinaryPath)
	user, exists := lookupUser(patroni.OSUser)
	if err == nil && python != systemPython || !exists {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	// A compiled module works only with the version that it was built for.
	const script = "import patroni, psutil"
	if _, err := run.Capture(run.Isolated(ctx, &user, nil, systemPython, "-I", "-c", script)); err == nil || ctx.Err() != nil {
		return nil
	}
	return replaced
}

// findReplacedPython describes a python3 below root that is not the distribution's, with the command that restores the link. Installing
// the package again would not work, because its scripts run python3.
func findReplacedPython(root string) error {
	defaults, _ := os.ReadFile(filepath.Join(root, "/usr/share/python3/debian_defaults")) // without it, the original is unknown
	m := defaultPython.FindSubmatch(defaults)
	if m == nil {
		return nil
	}
	version, link := string(m[1]), filepath.Join(root, systemPython)
	original, err := os.Stat(filepath.Join(root, "/usr/bin", version))
	if _, linkErr := os.Lstat(link); err != nil || linkErr != nil {
		return nil // the check of the packages reports this
	}
	if present, err := os.Stat(link); err == nil && os.SameFile(present, original) {
		return nil
	}
	cause := fmt.Errorf("%s is not the distribution's %s, and cannot run Patroni", systemPython, version)
	return remedy.With(cause, "ln -sT --backup=numbered "+version+" "+systemPython)
}
