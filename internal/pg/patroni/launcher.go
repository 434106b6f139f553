package patroni

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"pgha/assets"
	"pgha/internal/base/fsx"
)

// Launcher returns the Python script that starts Patroni, given the path of the configuration file. The script patches faulty
// methods of older versions and refuses to start Patroni unless it can verify the patches.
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

// Hook returns the Python script through which Patroni calls the daemon. "PROGRAM SOCKET SECONDS promote" exits 0 only if
// PostgreSQL may be promoted. With "stop", it exits when PostgreSQL may be stopped, or after SECONDS at the latest.
func Hook() []byte { return assets.PatroniHook }

// Interpreter returns the Python that runs patroniBin, and its arguments.
func Interpreter(patroniBin string) (path string, args []string, err error) {
	data, err := os.ReadFile(patroniBin)
	if err != nil {
		return "", nil, fmt.Errorf("read %s: %w", patroniBin, err)
	}
	first, _, _ := strings.Cut(string(data), "\n")
	line, ok := strings.CutPrefix(first, "#!")
	words := strings.Fields(line)
	if !ok || len(words) == 0 {
		return "", nil, errors.New(patroniBin + " is not a script: cannot determine its Python interpreter")
	}
	return words[0], words[1:], nil
}
