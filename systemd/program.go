package systemd

import (
	"errors"
	"io/fs"
	"os"
	"slices"
)

var volatileDirs = []string{"/tmp", "/var/tmp", "/run", "/dev/shm"}

// Passing reports whether path is in a volatile directory that a reboot or cleanup empties.
func Passing(path string) bool {
	return slices.ContainsFunc(volatileDirs, func(dir string) bool { return isWithin(path, dir) })
}

// sandboxSettings are the unit settings that hide host paths.
type sandboxSettings struct {
	privateTmp  bool
	protectHome string // value of ProtectHome=
}

// unstartableReason returns why systemd cannot start the program at path, now or after the next boot, or "" if it can.
func unstartableReason(path string, v sandboxSettings) string {
	_, err := os.Stat(path)
	switch hidesHome := v.protectHome == "yes" || v.protectHome == "tmpfs"; {
	case path == "":
		return ""
	case v.privateTmp && (isWithin(path, "/tmp") || isWithin(path, "/var/tmp")), hidesHome && Hidden(path):
		return "the unit cannot see"
	case errors.Is(err, fs.ErrNotExist):
		return "does not exist"
	case Passing(path):
		return "the next boot removes"
	}
	return ""
}
