package patroni

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"pgha/assets"
	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/base/run"
)

// Launcher returns the Python script that starts Patroni, given the path of the configuration file. The script patches Patroni,
// and refuses to start it if a required patch does not fit. docs/development/patroni-patches.md lists the patches.
func Launcher() []byte { return assets.PatroniLauncher }

// launcherFiles returns the launcher and its modules, by file name.
func launcherFiles() map[string][]byte {
	files := map[string][]byte{"launcher.py": Launcher()}
	modules, _ := assets.PatroniModules.ReadDir("launcher") // embedded files are always readable
	for _, m := range modules {
		files[m.Name()], _ = assets.PatroniModules.ReadFile("launcher/" + m.Name())
	}
	return files
}

// WriteLauncher writes launcher.py and its modules to dir.
func WriteLauncher(dir string) error {
	for name, text := range launcherFiles() {
		if err := fsx.WriteIfChanged(filepath.Join(dir, name), text, 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return err
		}
	}
	return nil
}

// LauncherDigest changes whenever the launcher or one of its modules does.
func LauncherDigest() [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%s", launcherFiles())) // fmt sorts the keys
}

// CheckPatches runs cmd, which starts the launcher with --version, and returns an error if the launcher would refuse that Patroni.
func CheckPatches(cmd *exec.Cmd) error {
	out, err := capture(cmd)
	if _, reason, refused := strings.Cut(out.Stderr, "refusing to start an unsafe Patroni: "); refused {
		return errors.New(run.Excerpt(reason))
	}
	if err != nil {
		return err
	}
	v, err := ParseVersion(out.Stdout)
	if err != nil {
		return err
	}
	return v.CheckSupported()
}

// maxSkippedBytes limits the launcher's list of skipped patches.
const maxSkippedBytes = 1000

var patchName = regexp.MustCompile(`[\w.]+`)

// SkippedPatches returns the optional patches that did not fit at Patroni's last start.
// The user postgres can write to socketDir, so the file is not trusted: its size is limited, and only names are taken from it.
func SkippedPatches(socketDir string) []string {
	f, err := fsx.Open(filepath.Join(socketDir, "patroni-skipped"))
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	text, _ := io.ReadAll(io.LimitReader(f, maxSkippedBytes)) // use a partial read too
	return patchName.FindAllString(string(text), -1)
}

// Hook returns the Python script through which Patroni calls the daemon. "PROGRAM SOCKET SECONDS promote" exits 0 only if
// PostgreSQL may be promoted. With "stop", it exits when PostgreSQL may be stopped, or after SECONDS at the latest.
func Hook() []byte { return assets.PatroniHook }

// Interpreter returns the Python that runs patroniBin, and its arguments.
func Interpreter(patroniBin string) (path string, args []string, err error) {
	data, err := os.ReadFile(patroniBin)
	if err != nil {
		return "", nil, remedy.With(fmt.Errorf("read %s: %w", patroniBin, err), reinstall)
	}
	first, _, _ := strings.Cut(string(data), "\n")
	line, ok := strings.CutPrefix(first, "#!")
	words := strings.Fields(line)
	if !ok || len(words) == 0 {
		return "", nil, remedy.With(errors.New(patroniBin+" is not a script, so its Python interpreter is unknown"), reinstall)
	}
	return words[0], words[1:], nil
}
