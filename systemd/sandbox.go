package systemd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pgha/internal/base/fsx"
)

// Unit is the input of [UnitText].
type Unit struct {
	// Binary is the path of the pgha binary.
	Binary string
	// Witness selects the much tighter sandbox of a node without a database.
	Witness bool
	// Writable lists directories that the daemon and its children may write to, in addition to the unit's own and the binary's.
	// They need not exist.
	Writable []string
	// Data lists directories that must be mounted before the unit starts. On an empty mount point the node would reinitialize its data.
	Data []string
	// LowPorts is set if the daemon itself listens on a port below 1024.
	LowPorts bool
}

// dataNodeWritableDirs are writable on every data node: temporary directories, the directories of PostgreSQL's packages and of
// WAL archivers, and the usual locations of tablespaces and archives. None holds host binaries or configuration.
var dataNodeWritableDirs = []string{
	"/tmp", "/var/tmp", "/var/lib/postgresql", "/var/log/postgresql",
	"/var/lib/pgbackrest", "/var/log/pgbackrest", "/var/spool/pgbackrest", "/var/backups",
	"/srv", "/mnt", "/media",
}

// homeDirs are hidden by ProtectHome.
var homeDirs = []string{"/home", "/root", "/run/user"}

// Hidden reports whether path is in a home directory, which pgha's unit cannot see.
func Hidden(path string) bool {
	return slices.ContainsFunc(homeDirs, func(h string) bool { return fsx.IsWithin(h, path) })
}

type unitTemplateData struct {
	Unit
	Capabilities, SystemCalls, ProtectHome string
	Writable, Mounts                       []string
}

func (u Unit) templateData() (unitTemplateData, error) {
	v := unitTemplateData{
		Unit: u, ProtectHome: "yes",
		// For the firewall and the gate.
		Capabilities: "CAP_NET_ADMIN",
		SystemCalls:  "@system-service",
	}
	dirs := append([]string{filepath.Dir(u.Binary)}, u.Writable...)
	if !u.Witness {
		// The capabilities are needed to start children as unprivileged users, chown and read their files, signal them, and
		// protect them from the OOM killer. The system calls are needed to sandbox and inspect them.
		v.Capabilities += " CAP_SETUID CAP_SETGID CAP_SETPCAP CAP_CHOWN CAP_FOWNER CAP_DAC_OVERRIDE CAP_KILL CAP_SYS_RESOURCE"
		v.SystemCalls += " seccomp landlock_create_ruleset landlock_add_rule landlock_restrict_self setfsuid setfsgid"
		v.SystemCalls += " mincore" // to compare the page caches of the primary and a replica
		dirs = append(dirs, dataNodeWritableDirs...)
	}
	if u.LowPorts {
		v.Capabilities += " CAP_NET_BIND_SERVICE"
	}
	for _, d := range slices.Concat(dirs, u.Data) {
		if !filepath.IsAbs(d) || strings.ContainsAny(d, "\x00\n\r") {
			return v, fmt.Errorf("directory %q cannot be used in a unit file: use another name", d)
		}
	}
	for _, d := range u.Data {
		v.Mounts = append(v.Mounts, quote(d))
	}
	slices.Sort(dirs)
	for _, d := range slices.Compact(dirs) {
		if d == "/" {
			continue // would expose everything; a binary in / cannot replace itself
		}
		if Hidden(d) {
			v.ProtectHome = "read-only" // a hidden directory cannot be made writable
		}
		v.Writable = append(v.Writable, quote("-"+d))
	}
	return v, nil
}

// Writable returns the ReadWritePaths of the unit file at path, or nil if the file is missing. It recognizes only a single path
// per line, as UnitText writes them.
func Writable(path string) ([]string, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read unit file: %w", err)
	}
	var dirs []string
	for line := range strings.Lines(string(text)) {
		value, ok := strings.CutPrefix(strings.TrimRight(line, "\n"), "ReadWritePaths=")
		if !ok {
			continue
		}
		// Skip hand-written values in other forms.
		if dir, ok := unquote(value); ok && filepath.IsAbs(dir) {
			dirs = append(dirs, filepath.Clean(dir))
		}
	}
	return dirs, nil
}

// unquote reverses quote and strips the "-" prefix.
func unquote(s string) (string, bool) {
	want := s
	if inner, ok := strings.CutPrefix(s, `"`); ok {
		s = strings.TrimSuffix(inner, `"`)
	}
	s = strings.NewReplacer("%%", "%", `\\`, `\`, `\"`, `"`).Replace(s)
	return strings.TrimPrefix(s, "-"), quote(s) == want
}

// quote escapes a path for a unit file.
func quote(s string) string {
	s = strings.NewReplacer("%", "%%", `\`, `\\`, `"`, `\"`).Replace(s)
	if strings.ContainsAny(s, " \t'\";#\\") {
		return `"` + s + `"`
	}
	return s
}

var volatileDirs = []string{"/tmp", "/var/tmp", "/run", "/dev/shm"}

// Passing reports whether path is in a volatile directory that a reboot or cleanup empties.
func Passing(path string) bool {
	return slices.ContainsFunc(volatileDirs, func(dir string) bool { return fsx.IsWithin(dir, path) })
}

// sandboxSettings are the unit settings that hide host paths.
type sandboxSettings struct {
	privateTmp  bool
	protectHome string // value of ProtectHome=
}

// unstartableReason returns why systemd cannot start the program at path, now or after the next boot, or "" if it can.
func unstartableReason(path string, v sandboxSettings) string {
	info, err := os.Stat(path)
	switch hidesHome := v.protectHome == "yes" || v.protectHome == "tmpfs"; {
	case path == "":
		return ""
	case v.privateTmp && (fsx.IsWithin("/tmp", path) || fsx.IsWithin("/var/tmp", path)), hidesHome && Hidden(path):
		return "the unit cannot see"
	case errors.Is(err, fs.ErrNotExist):
		return "does not exist"
	case Passing(path):
		return "the next boot removes"
	case err == nil && (info.Size() == 0 || info.Mode()&0o111 == 0):
		return "is not executable"
	}
	return ""
}
