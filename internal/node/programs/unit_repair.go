package programs

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/systemd"
)

// UnitRepair is the plan that makes systemd able to start pgha, now and at boot.
type UnitRepair struct {
	faults  []string // that a new copy of pgha's files repairs
	dropIns []string // to disable
}

// PlanUnitRepair finds the faults of pgha's units and of its files for other programs. brokenDropIn is a drop-in that keeps pgha from
// starting, or "".
func PlanUnitRepair(unit systemd.UnitState, role cluster.NodeRole, brokenDropIn string) UnitRepair {
	r := UnitRepair{faults: slices.Concat(unit.Damage, systemd.DamagedSettings(role != cluster.RoleData))}
	switch {
	case brokenDropIn != "" || systemd.InstalledBinary() == "": // explains the state of the unit
	case unit.Lost != "":
		r.faults = append(r.faults, fmt.Sprintf("%s runs %s, which %s", systemd.UnitName, unit.Program, unit.Lost))
	case unit.LoadState != "loaded":
		r.faults = append(r.faults, fmt.Sprintf("systemd cannot load %s (%s)", systemd.UnitName, unit.LoadState))
	case unit.UnitFileState != "enabled":
		r.faults = append(r.faults, systemd.UnitName+" is "+unit.UnitFileState)
	}
	r.dropIns = slices.DeleteFunc([]string{brokenDropIn, unit.FirewallDropIn}, func(path string) bool { return path == "" })
	return r
}

// Lines describes each change. There is none if the units are intact.
func (r UnitRepair) Lines() (lines []string) {
	for _, path := range r.dropIns {
		lines = append(lines, fmt.Sprintf("disable the drop-in of a failing unit: rename %s to %s", path, path+systemd.DisabledSuffix))
	}
	for _, fault := range r.faults {
		lines = append(lines, "write and enable pgha's units and system files again: "+fault)
	}
	return lines
}

// Apply repairs the units, and starts none. If the unit's binary is lost, the running one takes its place.
func (r UnitRepair) Apply(ctx context.Context, p config.Paths) error {
	for _, path := range r.dropIns {
		if err := systemd.DisableDropIn(path); err != nil {
			return err
		}
	}
	binary := systemd.InstalledBinary()
	if !systemd.CanRun(binary) {
		self, err := os.Executable()
		if err != nil {
			return fmt.Errorf("find own binary: %w", err)
		}
		binary, _, err = install.EnsureBinary(self)
		if err != nil {
			return err
		}
	}
	return WriteUnits(ctx, p, binary)
}

// WriteUnits writes and enables pgha's units, and writes its files for other programs. It cannot run in the daemon's sandbox.
func WriteUnits(ctx context.Context, p config.Paths, binary string) error {
	return RunHostTask(ctx, p, hostWriteUnit, []string{binary}, io.Discard)
}
