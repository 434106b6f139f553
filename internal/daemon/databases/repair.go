package databases

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/remedy"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/postgres"
)

// dropTemporaryTablesSQL needs a transaction ID, which only a server without clients still grants at the limit of wraparound.
const dropTemporaryTablesSQL = `DO $$BEGIN EXECUTE (SELECT coalesce(string_agg(format('DROP TABLE IF EXISTS %s CASCADE;', oid::regclass), ''), '')
FROM pg_class WHERE relpersistence = 't' AND relkind = 'r'); END$$`

// repair is what pgha doctor --fix does to the local PostgreSQL. The zero value does nothing.
type repair struct {
	plan  api.Plan
	apply func(context.Context, *ops.Run) error
}

// repairOperation declares the operation of pgha doctor --fix. m is nil on a witness.
func (m *Manager) repairOperation() ops.Spec {
	plan := func(ctx context.Context, _ *node.Node, _ struct{}) (api.Plan, error) {
		r, err := m.chooseRepair(ctx)
		r.plan.Title = "Repair PostgreSQL on this node"
		return r.plan, err
	}
	run := func(ctx context.Context, _ *node.Node, op *ops.Run, _ struct{}) (none struct{}, err error) {
		r, err := m.chooseRepair(ctx)
		if err != nil || r.apply == nil {
			return none, err
		}
		return none, r.apply(ctx, op)
	}
	return ops.Implement(api.OpRepairPostgres, ops.Lock, plan, run)
}

func (m *Manager) chooseRepair(ctx context.Context) (repair, error) {
	if m == nil {
		return repair{}, nil
	}
	if names := m.overridesThatPreventStart(); len(names) > 0 {
		step := fmt.Sprintf("Remove %s from %s, and keep a copy of that file. PostgreSQL then starts by itself.",
			api.AndList(names), m.autoConfPath())
		remove := func(ctx context.Context, op *ops.Run) error {
			if err := m.removeOverrides(op, names); err != nil {
				return err
			}
			poll.Holds(ctx, 200*time.Millisecond, returnTimeout/2, m.serverResponds) // doctor reports next whether it has started
			return nil
		}
		return repair{api.Plan{Steps: []string{step}}, remove}, nil
	}
	if lockout := m.findLockout(ctx); lockout != nil {
		return m.planStoppedRepair(ctx, "let postgres log in as a superuser again", func(ctx context.Context, op *ops.Run) error {
			return m.repairStopped(ctx, op, defaultDatabase, unlockSQL, func() { m.recordUnlock(lockout) })
		})
	}
	if database := m.databaseWithBlockingTables(); database != "" {
		change := "drop the temporary tables of the database " + api.Printable(database)
		return m.planStoppedRepair(ctx, change, func(ctx context.Context, op *ops.Run) error {
			return m.repairStopped(ctx, op, database, []string{dropTemporaryTablesSQL}, func() {
				op.Report("the temporary tables are dropped; writes resume after the vacuum that pgha status shows next")
			})
		})
	}
	return repair{}, nil
}

func (m *Manager) planStoppedRepair(ctx context.Context, change string, apply func(context.Context, *ops.Run) error) (repair, error) {
	isServing, err := m.checkStoppedRepair(ctx)
	if err != nil {
		return repair{}, fmt.Errorf("cannot %s: %w", change, err)
	}
	plan := api.Plan{Steps: []string{fmt.Sprintf("Stop PostgreSQL on %s, %s, and start it.", m.n.Config.Name, change)}}
	if isServing {
		plan.Clients = "This needs a short outage: sessions are disconnected, and no commit is lost."
	}
	return repair{plan, apply}, nil
}

// databaseWithBlockingTables returns the database whose temporary tables have made wraparound stop all writes, or "".
func (m *Manager) databaseWithBlockingTables() string {
	m.evidence.mu.Lock()
	defer m.evidence.mu.Unlock()
	h := m.evidence.health
	needsFix := slices.ContainsFunc(h.explainedWraparound, func(c api.Condition) bool { return c.Command == remedy.Fix })
	if !needsFix || m.evidence.probe.Kind != postgres.Primary {
		return ""
	}
	return h.OldestDatabase
}
