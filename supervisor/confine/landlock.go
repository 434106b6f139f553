package confine

import (
	"fmt"

	"github.com/landlock-lsm/go-landlock/landlock"
	ll "github.com/landlock-lsm/go-landlock/landlock/syscall"
)

// systemDirs are read by every program: libraries, world-readable host configuration and kernel information.
var systemDirs = []string{"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/etc", "/proc", "/sys", "/run/systemd/resolve"}

var writableDevices = []string{"/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom"}

// restrictFiles limits file access to the system paths and the directories of p, and blocks signals to processes outside the sandbox.
func restrictFiles(p Policy) error {
	if abi, err := ll.LandlockGetABIVersion(); err != nil || abi < 1 {
		return unsupportedError{fmt.Sprintf("not supported by this kernel, disabled, or blocked by a container (%v)", err)}
	}
	err := landlock.V5.BestEffort().RestrictPaths(
		landlock.RODirs(append(append([]string{}, systemDirs...), p.Read...)...).IgnoreIfMissing(),
		landlock.RWDirs(p.Write...).IgnoreIfMissing(),
		landlock.RWFiles(writableDevices...).IgnoreIfMissing(),
	)
	if err != nil {
		return err
	}
	return landlock.V6.BestEffort().RestrictScoped()
}
