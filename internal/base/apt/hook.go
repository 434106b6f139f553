package apt

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"pgha/internal/base/fsx"
)

const (
	// HookPath is the apt configuration that shows each installation to pgha before dpkg runs.
	HookPath = "/etc/apt/apt.conf.d/51pgha-check"
	// HookTask is the argument of pgha host-task that apt runs.
	HookTask = "check-packages"
	// HookRefusal is the only exit status that stops apt, so that a missing, older or failing pgha never blocks updates.
	HookRefusal = 42
)

func hookConfig(binary string) string {
	return fmt.Sprintf(`// Written by pgha; pgha reset removes it. See pgha help upgrade-postgres.
DPkg::Pre-Install-Pkgs { "%[1]s host-task %[2]s 2>/dev/null || test $? -ne %[3]d"; };
DPkg::Tools::Options::%[1]s::Version "2";
`, binary, HookTask, HookRefusal)
}

// WriteHook writes HookPath on a host with apt. The path of pgha's binary must need no quoting.
func WriteHook(binary string) error {
	if _, err := os.Stat(filepath.Dir(HookPath)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return fsx.WriteFile(HookPath, []byte(hookConfig(binary)), 0o644, fsx.KeepOwner, fsx.KeepOwner)
}

// RemoveHook removes HookPath. A missing file is not an error.
func RemoveHook() error {
	if err := os.Remove(HookPath); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Installation is what apt is about to do.
type Installation struct {
	Archives map[string]string // the file of each package that is unpacked
	Replaced []string          // those of them that are installed in another version
	// Asks is set for the commands apt and apt-get without --yes or -qq.
	Asks bool
}

// ParseInstallation reads version 2 of the input of DPkg::Pre-Install-Pkgs, which apt.conf(5) describes.
func ParseInstallation(input string) Installation {
	header, actions, _ := strings.Cut(input, "\n\n")
	settings := map[string]string{}
	for line := range strings.SplitSeq(strings.ToLower(header), "\n") {
		name, value, _ := strings.Cut(line, "=")
		settings[name] = value
	}
	isCommand := settings["binary"] == "apt" || settings["binary"] == "apt-get"
	quiet, _ := strconv.Atoi(settings["quiet"]) // 0 if it is absent
	assumesYes := quiet >= 2 || !slices.Contains([]string{"", "0", "false", "no"}, settings["apt::get::assume-yes"])
	found := Installation{Archives: map[string]string{}, Asks: isCommand && !assumesYes}
	for line := range strings.SplitSeq(actions, "\n") {
		fields := strings.SplitN(line, " ", 5) // name, old version, comparison, new version, and a file or a word such as **REMOVE**
		if len(fields) < 5 || !filepath.IsAbs(fields[4]) {
			continue
		}
		name, from, to := fields[0], fields[1], fields[3]
		found.Archives[name] = fields[4]
		if from != "-" && from != to {
			found.Replaced = append(found.Replaced, name)
		}
	}
	return found
}

// ServerPackages returns the replaced packages from which a server of that major version loads files.
func (i Installation) ServerPackages(major int) []string {
	return slices.DeleteFunc(slices.Clone(i.Replaced), func(name string) bool { return !isServerPackage(name, major) })
}
