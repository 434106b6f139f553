package systemd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"

	"pgha/internal/base/apt"
)

// firewallWantsPath is the link that starts the firewall unit at boot.
const firewallWantsPath = "/etc/systemd/system/sysinit.target.wants/" + FirewallUnitName

// DamagedUnits describes the faults of the units that [Install] and [InstallFirewall] repair. It reads only files.
func DamagedUnits() []string {
	var found []string
	for _, path := range []string{UnitPath, FirewallUnitPath, FirewallDropInPath} {
		if fault := describeUnitFile(path); fault != "" {
			found = append(found, path+" "+fault)
		}
	}
	if _, err := os.Lstat(firewallWantsPath); errors.Is(err, fs.ErrNotExist) {
		found = append(found, FirewallUnitName+" is disabled")
	}
	return found
}

// describeUnitFile returns the fault of a unit or drop-in, or "". Each of pgha's runs a command.
func describeUnitFile(path string) string {
	if target, _ := os.Readlink(path); target == os.DevNull {
		return "is masked"
	}
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "does not exist"
	case err != nil:
		return "cannot be read"
	case len(text) == 0:
		return "is empty"
	case !strings.Contains(string(text), "\nExecStart"):
		return "is damaged"
	}
	return ""
}

// DamagedSettings describes the faults of the files that [Install] writes for other programs.
func DamagedSettings(witness bool) []string {
	var found []string
	for _, path := range unreadableSettings() {
		found = append(found, path+" is not readable")
	}
	if !NeedrestartKept() {
		found = append(found, NeedrestartPath+" is missing or changed")
	}
	if witness {
		return found
	}
	if !SharedMemoryKept() {
		found = append(found, LogindPath+" is missing or changed")
	}
	return append(found, apt.DamagedSettings()...)
}

// unreadableSettings returns pgha's files for other programs that not even their owner may read. Root reads them all the same, but
// apt and systemctl fail for other users. A mode that hardening has chosen, such as 0600, is the operator's business.
func unreadableSettings() []string {
	paths := []string{NeedrestartPath, LogindPath, FirewallDropInPath, apt.HookPath, apt.UpdateExclusionsPath, apt.DropInPath}
	return slices.DeleteFunc(paths, func(path string) bool {
		info, err := os.Lstat(path)
		return err != nil || info.Mode()&0o400 != 0
	})
}

// makeSettingsReadable keeps the contents, which the operator may have edited.
func makeSettingsReadable() error {
	for _, path := range unreadableSettings() {
		if err := os.Chmod(path, 0o644); err != nil {
			return fmt.Errorf("make pgha's file readable: %w", err)
		}
	}
	return nil
}

// HasUnitFiles reports whether any of pgha's units is installed, even a damaged one. Otherwise the operator starts pgha by other means.
func HasUnitFiles() bool {
	return slices.ContainsFunc([]string{UnitPath, FirewallUnitPath, FirewallDropInPath}, func(path string) bool {
		_, err := os.Lstat(path)
		return err == nil
	})
}

// IsAbsent reports whether the host has neither a unit for pgha nor the rest of one, as after a set-up with --no-service.
func (s UnitState) IsAbsent() bool { return s.LoadState == "not-found" && !HasUnitFiles() }

// InstalledBinary returns the binary that pgha's own unit file names, regardless of drop-ins. It returns "" if the file names none.
func InstalledBinary() string {
	text, _ := os.ReadFile(UnitPath) // DamagedUnits reports the error
	for line := range strings.Lines(string(text)) {
		if command, ok := strings.CutPrefix(line, "ExecStart="); ok {
			binary, _, _ := strings.Cut(strings.TrimSpace(command), " ")
			return binary
		}
	}
	return ""
}

// CanRun reports whether a unit can start the binary, also after a reboot.
func CanRun(binary string) bool {
	return binary != "" && unstartableReason(binary, sandboxSettings{privateTmp: true, protectHome: "yes"}) == ""
}

// NewestDropIn returns the unit's own drop-in that was changed last, or "". A drop-in for all services is not its own.
func NewestDropIn(unit string, dropIns []string) string {
	var newest string
	var changed time.Time
	for _, path := range dropIns {
		info, err := os.Stat(path)
		if err == nil && filepath.Base(filepath.Dir(path)) == unit+".d" && !info.ModTime().Before(changed) {
			newest, changed = path, info.ModTime()
		}
	}
	return newest
}

// DisabledSuffix ends the name of a drop-in after [DisableDropIn]. systemd reads only the names that end in ".conf".
const DisabledSuffix = ".disabled"

// DisableDropIn renames a drop-in, so that systemd ignores it after its next reload.
func DisableDropIn(path string) error {
	if err := os.Rename(path, path+DisabledSuffix); err != nil {
		return fmt.Errorf("disable a drop-in: %w", err)
	}
	return nil
}

// addObstacles completes the state of pgha's unit with the state of the files and units that belong to it.
func (s *UnitState) addObstacles(ctx context.Context, conn *dbus.Conn, props map[string]any) error {
	if file, _ := props["FragmentPath"].(string); s.LoadState != "loaded" || file == UnitPath { // otherwise it is maintained elsewhere
		s.Damage = DamagedUnits()
	}
	firewall, err := unitState(ctx, conn, FirewallUnitName)
	if err != nil {
		return err
	}
	if firewall.ActiveState == "failed" || firewall.LoadState == "bad-setting" {
		s.FirewallDropIn = NewestDropIn(FirewallUnitName, firewall.DropIns)
	}
	required, _ := props["Requires"].([]string)
	for _, unit := range slices.Sorted(slices.Values(required)) {
		if !strings.HasSuffix(unit, ".mount") {
			continue
		}
		mount, err := readProperties(ctx, conn, unit)
		if err != nil {
			return err
		}
		if where, _ := mount["Where"].(string); mount["ActiveState"] != "active" {
			s.Unmounted = append(s.Unmounted, where)
		}
	}
	return nil
}
