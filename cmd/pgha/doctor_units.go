package main

import (
	"context"

	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/ui/doctor"
	"pgha/systemd"
)

// planUnitRepair writes, unmasks and enables pgha's units, and disables a drop-in that keeps one from starting.
func planUnitRepair(ctx context.Context, in fixInput) repair {
	unit, err := systemd.State(ctx)
	if err != nil {
		return repair{} // the host has no systemd, or the report has the error
	}
	state, _ := config.LoadState(in.paths) // planFileRepair may restore it
	// A node without any of the units was set up with --no-service, and its operator starts pgha.
	if !systemd.HasUnitFiles() || state.Removed != nil {
		return repair{}
	}
	brokenDropIn := ""
	if in.isDown {
		failure, err := doctor.DiagnoseDaemon(ctx, in.paths, install.CheckStart, false)
		if err != nil {
			return repair{}
		}
		brokenDropIn = failure.DropIn
	}
	r := programs.PlanUnitRepair(unit, state.Role, brokenDropIn)
	return repair{plan: r.Lines(), apply: func(ctx context.Context) error { return r.Apply(ctx, in.paths) }}
}
