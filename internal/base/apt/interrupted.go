package apt

import (
	"path/filepath"
	"strings"
)

// MakeRunnable lets a command for the operator finish an interrupted run of dpkg first, if it needs apt, which would refuse.
func MakeRunnable(command string) string { return makeRunnable(command, "/var/lib/dpkg") }

func makeRunnable(command, dpkgDir string) string {
	journal, _ := filepath.Glob(filepath.Join(dpkgDir, "updates/[0-9]*")) // the pattern is valid
	if len(journal) == 0 || !strings.HasPrefix(command, "apt") {
		return command
	}
	return "dpkg --configure -a; " + command // it may fail because of the damage that the command repairs
}
