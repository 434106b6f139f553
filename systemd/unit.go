package systemd

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"text/template"

	"github.com/coreos/go-systemd/v22/dbus"

	"pgha/internal/base/apt"
	"pgha/internal/base/fsx"
)

const (
	// UnitName is the name of pgha's unit.
	UnitName = "pgha.service"
	// UnitPath is where Install writes the unit.
	UnitPath = "/etc/systemd/system/" + UnitName
)

// ErrNoSystemd means that the host was not booted with systemd.
var ErrNoSystemd = errors.New("this host was not booted with systemd")

// ErrJobFailed means that systemd has accepted a request for a unit, but could not complete it.
var ErrJobFailed = errors.New("job ended")

//go:embed pgha.service.tmpl
var unitSource string

var unitTemplate = template.Must(template.New(UnitName).Parse(unitSource))

// safePathPattern allows only characters that are not special to systemd's parser.
var safePathPattern = regexp.MustCompile(`^/[A-Za-z0-9/._+-]+$`)

// Available reports whether the host was booted with systemd.
func Available() bool {
	// sd_booted(3) checks the same directory.
	info, err := os.Lstat("/run/systemd/system")
	return err == nil && info.IsDir()
}

// UnitText renders the unit file. The binary's path must be absolute, clean, and made of letters, digits and "/._+-".
func UnitText(u Unit) ([]byte, error) {
	if !safePathPattern.MatchString(u.Binary) || filepath.Clean(u.Binary) != u.Binary {
		return nil, fmt.Errorf("path of the pgha binary %q cannot be used in a unit file: move it to an absolute path of letters, "+
			"digits and . _ + -, such as /usr/local/bin/pgha", u.Binary)
	}
	v, err := u.templateData()
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	if err := unitTemplate.Execute(&b, v); err != nil {
		return nil, fmt.Errorf("render %s: %w", UnitName, err)
	}
	return b.Bytes(), nil
}

// Install writes and enables the unit without starting it, and calls KeepNeedrestartAway. On a data node it also
// excludes the cluster's packages from automatic updates, keeps them from creating a cluster, and hooks into apt. It replaces a mask.
// It is idempotent and returns ErrNoSystemd without systemd.
func Install(ctx context.Context, u Unit) error {
	text, err := UnitText(u)
	if err != nil {
		return err
	}
	return withConn(ctx, func(conn *dbus.Conn) error {
		if err := fsx.WriteFile(UnitPath, text, 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return fmt.Errorf("install %s: %w", UnitName, err)
		}
		if err := errors.Join(KeepNeedrestartAway(), makeSettingsReadable()); err != nil {
			return err
		}
		if !u.Witness {
			err := errors.Join(apt.WriteUpdateExclusions(), apt.WriteHook(u.Binary), apt.WriteDropIn(), keepSharedMemory(ctx, conn))
			if err != nil {
				return err
			}
		}
		return enableUnit(ctx, conn, UnitName)
	})
}

// enableUnit makes systemd load a unit file and start the unit at boot.
func enableUnit(ctx context.Context, conn *dbus.Conn, unit string) error {
	// The second reload picks up the symlink that enabling creates.
	if err := conn.ReloadContext(ctx); err != nil {
		return fmt.Errorf("reload systemd: %w", err)
	}
	if _, _, err := conn.EnableUnitFilesContext(ctx, []string{unit}, false, true); err != nil {
		return fmt.Errorf("enable %s: %w", unit, err)
	}
	if err := conn.ReloadContext(ctx); err != nil {
		return fmt.Errorf("reload systemd: %w", err)
	}
	return nil
}

// Uninstall stops and disables the unit, and removes its file and the other files of Install. It is idempotent and returns
// ErrNoSystemd without systemd.
func Uninstall(ctx context.Context) error {
	return withConn(ctx, func(conn *dbus.Conn) error {
		if err := errors.Join(LetNeedrestart(), apt.RemoveUpdateExclusions(), apt.RemoveHook(), removeLogindConfig(ctx, conn)); err != nil {
			return err
		}
		return removeUnit(ctx, conn, UnitName, UnitPath)
	})
}

// removeUnit stops and disables a unit and removes its file.
func removeUnit(ctx context.Context, conn *dbus.Conn, unit, path string) error {
	state, err := unitState(ctx, conn, unit)
	if err != nil {
		return err
	}
	if state.LoadState == "not-found" {
		return nil
	}
	if err := runJob(ctx, conn.StopUnitContext, "stop", unit); err != nil {
		return err
	}
	if _, err := conn.DisableUnitFilesContext(ctx, []string{unit}, false); err != nil {
		return fmt.Errorf("disable %s: %w", unit, err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove unit file: %w", err)
	}
	if err := conn.ReloadContext(ctx); err != nil {
		return fmt.Errorf("reload systemd: %w", err)
	}
	// A failed unit would stay listed without a file. Any other unit is already unloaded, so an error is expected.
	_ = conn.ResetFailedUnitContext(ctx, unit)
	return nil
}

// Start starts the unit and waits until it is ready, it fails, or ctx is done.
func Start(ctx context.Context) error {
	return withConn(ctx, func(conn *dbus.Conn) error {
		return runJob(ctx, conn.StartUnitContext, "start", UnitName)
	})
}

// Stop stops the unit and waits until it has stopped or ctx is done. An inactive unit is not an error.
func Stop(ctx context.Context) error {
	return withConn(ctx, func(conn *dbus.Conn) error {
		return runJob(ctx, conn.StopUnitContext, "stop", UnitName)
	})
}

// UnitState holds the unit's systemd properties.
type UnitState struct {
	// LoadState is "loaded", or "not-found" if the unit is not installed.
	LoadState string
	// ActiveState is "active", "activating", "deactivating", "inactive" or "failed".
	ActiveState string
	// SubState refines ActiveState: "running", "auto-restart", "stop-sigterm", ...
	SubState string
	// UnitFileState is "enabled" if the unit starts at boot.
	UnitFileState string
	// Result is "success", or why the last run ended: "exit-code", "watchdog", ...
	Result string
	// StatusText is the last text sent with NotifyStatus.
	StatusText string
	// MainPID is the daemon's PID, or 0 if it is not running.
	MainPID int
	// Restarts counts automatic restarts since the last manual start.
	Restarts int
	// DropIns are the unit's drop-in files. NeedReload is set if systemd has not loaded the current files.
	DropIns    []string
	NeedReload bool
	// Program is the binary in ExecStart=. Lost is why it cannot be started, such as "is not there", or "" if it can.
	Program, Lost string
	// ExitStatus is the status of the last exit, or the signal that caused it.
	ExitStatus int `json:",omitempty"`
	// Queued is set while a start or stop is pending. Skipped is set if a Condition= has prevented the last start.
	Queued, Skipped bool `json:",omitempty"`
	// Damage is the result of [DamagedUnits], unless the operator maintains the unit in another directory.
	Damage []string `json:",omitempty"`
	// FirewallDropIn is the newest drop-in of the firewall unit, if that unit fails.
	FirewallDropIn string `json:",omitempty"`
	// Unmounted lists the mount points that the unit needs and lacks.
	Unmounted []string `json:",omitempty"`
}

// IsStarted reports whether systemd runs the daemon, or is about to restart it.
func (s UnitState) IsStarted() bool {
	return s.ActiveState == "active" || s.ActiveState == "activating" || s.ActiveState == "reloading"
}

// HasExited reports whether the unit is between two runs, when Result and ExitStatus describe the last one.
func (s UnitState) HasExited() bool {
	return strings.Contains(s.SubState, "auto-restart") || s.ActiveState == "inactive" || s.ActiveState == "failed"
}

// State returns the state of pgha's unit, or ErrNoSystemd without systemd.
func State(ctx context.Context) (UnitState, error) {
	var s UnitState
	err := withConn(ctx, func(conn *dbus.Conn) error {
		props, err := readProperties(ctx, conn, UnitName)
		if err != nil {
			return err
		}
		s = newUnitState(props)
		return s.addObstacles(ctx, conn, props)
	})
	return s, err
}

func readProperties(ctx context.Context, conn *dbus.Conn, unit string) (map[string]any, error) {
	props, err := conn.GetAllPropertiesContext(ctx, unit)
	if err != nil {
		return nil, fmt.Errorf("read state of %s: %w", unit, err)
	}
	return props, nil
}

func unitState(ctx context.Context, conn *dbus.Conn, unit string) (UnitState, error) {
	props, err := readProperties(ctx, conn, unit)
	return newUnitState(props), err
}

func newUnitState(props map[string]any) UnitState {
	text := func(name string) string { s, _ := props[name].(string); return s }
	number := func(name string) int { n, _ := props[name].(uint32); return int(n) }
	dropIns, _ := props["DropInPaths"].([]string)
	reload, _ := props["NeedDaemonReload"].(bool)
	program := ""
	if commands, _ := props["ExecStart"].([][]any); len(commands) > 0 && len(commands[0]) > 0 {
		program, _ = commands[0][0].(string)
	}
	tmp, _ := props["PrivateTmp"].(bool)
	status, _ := props["ExecMainStatus"].(int32)
	job, _ := props["Job"].([]any) // its ID and object path
	conditionsTested, _ := props["ConditionTimestamp"].(uint64)
	return UnitState{
		LoadState: text("LoadState"), ActiveState: text("ActiveState"), SubState: text("SubState"),
		UnitFileState: text("UnitFileState"), Result: text("Result"), StatusText: text("StatusText"),
		MainPID: number("MainPID"), Restarts: number("NRestarts"), DropIns: dropIns, NeedReload: reload,
		Program: program, Lost: unstartableReason(program, sandboxSettings{tmp, text("ProtectHome")}),
		ExitStatus: int(status), Queued: len(job) > 0 && job[0] != uint32(0),
		Skipped: conditionsTested != 0 && props["ConditionResult"] == false,
	}
}

// withConn runs do with a connection to systemd.
func withConn(ctx context.Context, do func(*dbus.Conn) error) error {
	if !Available() {
		return ErrNoSystemd
	}
	conn, err := dbus.NewSystemdConnectionContext(ctx)
	if err != nil {
		bus, busErr := dbus.NewSystemConnectionContext(ctx)
		if busErr != nil {
			return fmt.Errorf("connect to systemd: %w", errors.Join(err, busErr))
		}
		conn = bus
	}
	defer conn.Close()
	return do(conn)
}

// jobFunc is a method of dbus.Conn that queues a job for a unit.
type jobFunc func(ctx context.Context, name, mode string, done chan<- string) (int, error)

// runJob queues a job and waits for it to finish.
func runJob(ctx context.Context, queue jobFunc, verb, unit string) error {
	done := make(chan string, 1)
	if _, err := queue(ctx, unit, "replace", done); err != nil {
		return fmt.Errorf("%s %s: %w", verb, unit, err)
	}
	select {
	case result := <-done:
		if result != "done" {
			return fmt.Errorf("%s %s: %w with %q: see journalctl -u %s", verb, unit, ErrJobFailed, result, unit)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s %s: %w", verb, unit, ctx.Err())
	}
}
