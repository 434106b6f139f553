package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
	"pgha/systemd"
)

// minLimits are the values of a unit's limits below which a node fails sooner or later.
var minLimits = map[string]uint64{
	"LimitNOFILE": 1024, "TasksMax": 100, "LimitNPROC": 100, "LimitFSIZE": 1 << 30,
	"MemoryMax": 192 << 20, "MemoryHigh": 192 << 20, "LimitDATA": 192 << 20, "LimitAS": 2 << 30,
}

// dropInDirs are where an administrator and systemctl set-property change a unit.
var dropInDirs = []string{"/etc/systemd/system", "/etc/systemd/system.control", "/run/systemd/system", "/run/systemd/system.control"}

// limitValue matches a number with its unit. Of a soft and a hard limit, it matches the soft one.
var limitValue = regexp.MustCompile(`^(\d{1,10})([KMG]?)(?::|$)`)

// FindRestriction returns the settings of a drop-in that pgha's unit cannot work with, and a command that disables them, or nil. The
// command restarts the node, so call it only after a failure.
func FindRestriction(p config.Paths) error {
	var dropIns []string
	for _, dir := range dropInDirs {
		found, _ := filepath.Glob(filepath.Join(dir, systemd.UnitName+".d", "*.conf")) // the pattern is valid
		dropIns = append(dropIns, found...)
	}
	if len(dropIns) == 0 {
		return nil
	}
	cfg, _ := config.Load(p.Config()) // without it, only pgha's own directories count
	for _, path := range dropIns {
		text, _ := os.ReadFile(path) // systemd ignores an unreadable file too
		if err := decideRestriction(path, string(text), cfg, p); err != nil {
			return err
		}
	}
	return nil
}

func decideRestriction(path, text string, cfg config.File, p config.Paths) error {
	var settings, edits []string
	for i, line := range strings.Split(text, "\n") {
		name, value, _ := strings.Cut(line, "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		blocks := func(listed string) bool { return isBlockedPath(name, strings.TrimLeft(listed, `"-+`), cfg, p) }
		if isTooLow(name, value) || slices.ContainsFunc(strings.Fields(value), blocks) {
			settings, edits = append(settings, name+"="+value), append(edits, fmt.Sprintf("%ds/^/#/", i+1))
		}
	}
	if len(settings) == 0 {
		return nil
	}
	cause := fmt.Errorf("%s restricts pgha too much with %s; disable that and restart the node", path, strings.Join(settings, ", "))
	const command = "sed -i %s %s && systemctl daemon-reload && systemctl stop pgha && " + startCommand // a restart keeps the programs
	return remedy.With(cause, fmt.Sprintf(command, remedy.Quote(strings.Join(edits, ";")), remedy.Quote(path)))
}

func isTooLow(name, value string) bool {
	m := limitValue.FindStringSubmatch(value)
	if m == nil {
		return false
	}
	number, _ := strconv.ParseUint(m[1], 10, 64) // it has at most ten digits
	return number<<map[string]int{"K": 10, "M": 20, "G": 30}[m[2]] < minLimits[name]
}

// isBlockedPath reports whether a sandbox setting takes a path away that the node needs.
func isBlockedPath(name, listed string, cfg config.File, p config.Paths) bool {
	isWritten := slices.ContainsFunc([]string{p.Lib, p.Log, p.Run, cfg.Postgres.DataDir, "/dev/shm"},
		func(dir string) bool { return dir != "" && fsx.IsWithin(dir, listed) })
	switch name {
	case "ReadOnlyPaths":
		return isWritten
	case "InaccessiblePaths":
		return isWritten || slices.ContainsFunc([]string{cfg.Postgres.BinDir, cfg.Postgres.DataDir, "/usr/share/postgresql", debianModules},
			func(dir string) bool { return dir != "" && (fsx.IsWithin(listed, dir) || fsx.IsWithin(dir, listed)) })
	}
	return false
}
