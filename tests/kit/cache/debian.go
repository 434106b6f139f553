package cache

import (
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

// MirrorFunctions defines the shell functions of mirror.sh for a script that is appended to it.
//
//go:embed mirror.sh
var MirrorFunctions string

//go:embed debian.sh
var unpackScript string

// DebianPackage returns a directory with the files of a package from another Debian suite, and optionally with its shared
// libraries. Nothing is installed. If the mirror fails, an outdated copy is used.
func DebianPackage(t *testing.T, suite, name string, withLibraries bool) string {
	t.Helper()
	dir := filepath.Join(Dir(), name+"-"+suite)
	if IsFresh(dir + ".made") {
		return dir
	}
	var err error
	for range 3 { // a mirror's index and files disagree while it is updated
		if err = unpack(t, dir, suite, name, strconv.FormatBool(withLibraries)); err == nil {
			return dir
		}
	}
	if _, statErr := os.Stat(dir); statErr != nil {
		t.Fatalf("download %s from Debian %s: %v", name, suite, err)
	}
	t.Logf("using an outdated %s: %v", dir, err)
	return dir
}

// unpack replaces dir only after the download has succeeded.
func unpack(t *testing.T, dir string, args ...string) (err error) {
	if err := os.MkdirAll(Dir(), 0o755); err != nil {
		return err
	}
	scratch, err := os.MkdirTemp(Dir(), "download-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	cmd := exec.CommandContext(t.Context(), "/bin/sh", append([]string{"-c", MirrorFunctions + unpackScript, "debian.sh"}, args...)...)
	cmd.Dir = scratch
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	if err := errors.Join(os.RemoveAll(dir), os.Rename(filepath.Join(scratch, "root"), dir)); err != nil {
		return err
	}
	return os.WriteFile(dir+".made", nil, 0o644)
}
