package systemd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coreos/go-systemd/v22/dbus"

	"pgha/internal/base/fsx"
)

// CompetingUnits returns patterns for the distribution's units that would compete with a data node's children for ports and data
// directories.
func CompetingUnits() []string {
	return append(append(CompetingWitnessUnits(), PostgresUnits()...),
		"haproxy.service")
}

// PostgresUnits returns patterns for the units that start PostgreSQL.
func PostgresUnits() []string {
	return []string{"postgresql.service", "postgresql@*.service", "patroni.service", "patroni@*.service"}
}

// IsPostgresUnit reports whether a unit name matches [PostgresUnits].
func IsPostgresUnit(name string) bool { return matchesAny(name, PostgresUnits()) }

// CompetingWitnessUnits is CompetingUnits for a witness, which runs only etcd. Its host may run an unrelated PostgreSQL or HAProxy.
func CompetingWitnessUnits() []string {
	return []string{"etcd.service"}
}

// UnitChange records the state of a unit before Quiesce changed it.
type UnitChange struct {
	// Unit is the unit's name.
	Unit string `json:"unit"`
	// WasActive is set if the unit was running or starting.
	WasActive bool `json:"was_active"`
	// FileState is the unit file state, such as "enabled", "disabled" or "static". It is empty for a template instance, which has no file.
	FileState string `json:"file_state,omitempty"`
	// Masked is set if Quiesce masks the unit. A unit that an administrator put into /etc/systemd/system cannot be masked, only disabled.
	Masked bool `json:"masked"`
}

// Quiesce stops, disables and masks the units that match patterns (default: CompetingUnits) and returns the changes. It saves
// their previous state in statePath for Restore; later calls append and never overwrite a unit's first record. Without systemd it
// does nothing.
func Quiesce(ctx context.Context, statePath string, patterns ...string) ([]UnitChange, error) {
	if !Available() {
		return nil, nil
	}
	if len(patterns) == 0 {
		patterns = CompetingUnits()
	}
	var changes []UnitChange
	err := withConn(ctx, func(conn *dbus.Conn) (err error) {
		if changes, err = findCompeting(ctx, conn, patterns); err != nil || len(changes) == 0 {
			return err
		}
		if err := recordChanges(statePath, changes); err != nil {
			return err
		}
		return quiesce(ctx, conn, changes)
	})
	if err != nil {
		return nil, fmt.Errorf("stop and disable the distribution's units: %w", err)
	}
	return changes, nil
}

// Competing lists the matching units that are active or enabled, without changing them. It returns ErrNoSystemd without systemd.
func Competing(ctx context.Context, patterns ...string) ([]string, error) {
	var names []string
	err := withConn(ctx, func(conn *dbus.Conn) error {
		found, err := findCompeting(ctx, conn, patterns)
		for _, c := range found {
			if c.WasActive || c.wasEnabled() {
				names = append(names, c.Unit)
			}
		}
		return err
	})
	return names, err
}

// findCompeting lists the matching units that are not yet quiesced.
func findCompeting(ctx context.Context, conn *dbus.Conn, patterns []string) ([]UnitChange, error) {
	found := map[string]UnitChange{}
	files, err := conn.ListUnitFilesByPatternsContext(ctx, nil, patterns)
	if err != nil {
		return nil, fmt.Errorf("list unit files: %w", err)
	}
	for _, f := range files {
		name := filepath.Base(f.Path)
		found[name] = UnitChange{
			Unit: name, FileState: f.Type,
			Masked: !isMasked(f.Type) && !strings.HasPrefix(f.Path, "/etc/systemd/system/"),
		}
	}
	units, err := conn.ListUnitsByPatternsContext(ctx, nil, patterns)
	if err != nil {
		return nil, fmt.Errorf("list units: %w", err)
	}
	for _, u := range units {
		c := found[u.Name]
		c.Unit = u.Name
		c.WasActive = u.ActiveState != "inactive" && u.ActiveState != "failed"
		found[u.Name] = c
	}
	var changes []UnitChange
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if c := found[name]; c.WasActive || c.Masked || c.wasEnabled() {
			changes = append(changes, c)
		}
	}
	return changes, nil
}

func isMasked(fileState string) bool { return strings.HasPrefix(fileState, "masked") }

func (c UnitChange) wasEnabled() bool { return c.FileState == "enabled" }

// recordChanges adds the changes to the file at statePath.
func recordChanges(statePath string, changes []UnitChange) error {
	var known []UnitChange
	if err := fsx.ReadJSON(statePath, &known); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, c := range changes {
		if !slices.ContainsFunc(known, func(k UnitChange) bool { return k.Unit == c.Unit }) {
			known = append(known, c)
		}
	}
	return fsx.WriteJSON(statePath, known, 0o600)
}

func quiesce(ctx context.Context, conn *dbus.Conn, changes []UnitChange) error {
	// Stop before masking: a masked unit has no ExecStop=, so PostgreSQL would not shut down cleanly.
	for _, c := range changes {
		if c.WasActive {
			if err := runJob(ctx, conn.StopUnitContext, "stop", c.Unit); err != nil {
				return err
			}
		}
	}
	for _, c := range changes {
		if c.wasEnabled() {
			if _, err := conn.DisableUnitFilesContext(ctx, []string{c.Unit}, false); err != nil {
				return fmt.Errorf("disable %s: %w", c.Unit, err)
			}
		}
		if c.Masked {
			if _, err := conn.MaskUnitFilesContext(ctx, []string{c.Unit}, false, false); err != nil {
				return fmt.Errorf("mask %s: %w", c.Unit, err)
			}
		}
	}
	if err := conn.ReloadContext(ctx); err != nil {
		return fmt.Errorf("reload systemd: %w", err)
	}
	return nil
}

// Restore unmasks, enables and starts units as Quiesce recorded in statePath, then removes the record. Units that match a pattern
// in skip are left alone. On failure it still tries all units, joins the errors and keeps the record. Without a record or without
// systemd it does nothing.
func Restore(ctx context.Context, statePath string, skip ...string) error {
	var changes []UnitChange
	err := fsx.ReadJSON(statePath, &changes)
	if errors.Is(err, fs.ErrNotExist) || !Available() {
		return nil
	}
	if err != nil {
		return fmt.Errorf("restore the distribution's units: %w", err)
	}
	changes = slices.DeleteFunc(changes, func(c UnitChange) bool { return matchesAny(c.Unit, skip) })
	err = withConn(ctx, func(conn *dbus.Conn) error { return restore(ctx, conn, changes) })
	if err != nil {
		return fmt.Errorf("restore the distribution's units: %w", err)
	}
	if err := os.Remove(statePath); err != nil {
		return fmt.Errorf("restore the distribution's units: %w", err)
	}
	return fsx.SyncDir(filepath.Dir(statePath))
}

func matchesAny(unit string, patterns []string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool {
		ok, err := filepath.Match(p, unit)
		return err == nil && ok
	})
}

func restore(ctx context.Context, conn *dbus.Conn, changes []UnitChange) error {
	var errs []error
	for _, c := range changes {
		if c.Masked {
			if _, err := conn.UnmaskUnitFilesContext(ctx, []string{c.Unit}, false); err != nil {
				errs = append(errs, fmt.Errorf("unmask %s: %w", c.Unit, err))
				continue
			}
		}
		if c.wasEnabled() {
			if _, _, err := conn.EnableUnitFilesContext(ctx, []string{c.Unit}, false, false); err != nil {
				errs = append(errs, fmt.Errorf("enable %s: %w", c.Unit, err))
			}
		}
	}
	if err := conn.ReloadContext(ctx); err != nil {
		return errors.Join(append(errs, fmt.Errorf("reload systemd: %w", err))...)
	}
	for _, c := range changes {
		if c.WasActive {
			if err := runJob(ctx, conn.StartUnitContext, "start", c.Unit); err != nil {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}
