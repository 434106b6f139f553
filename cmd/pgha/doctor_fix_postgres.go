package main

import (
	"context"
	"fmt"
	"os"

	"pgha/api"
)

// planPostgresRepair asks the daemon what it would repair in the local PostgreSQL, such as a locked-out superuser.
func planPostgresRepair(ctx context.Context, in fixInput) repair {
	if in.isDown {
		return repair{}
	}
	plan, err := fetchPlan(ctx, api.OpRepairPostgres, struct{}{})
	if err != nil {
		fmt.Fprintln(os.Stderr, "--fix leaves PostgreSQL alone:", err)
		return repair{}
	}
	if plan.Clients != "" {
		plan.Steps = append(plan.Steps, plan.Clients)
	}
	return repair{plan: plan.Steps, apply: func(ctx context.Context) error {
		_, _, err := runOperation(ctx, api.OpRepairPostgres, struct{}{}, 0, stepPrinter(false, newProgress().printf))
		return err
	}}
}
