package rolling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/collation"
	"pgha/internal/pg/datacheck"
)

// ListBackups returns the backups in the repositories.
type ListBackups func(context.Context) ([]api.Backup, error)

// repairer implements pgha recover data. It replaces whole indexes and whole copies: a single page from another node may belong to
// another moment than its neighbours.
type repairer struct {
	listBackups ListBackups
}

// evaluate plans from the stored findings, and returns the primary too.
func (r repairer) evaluate(ctx context.Context, n *node.Node, unverified []string) (api.Repair, switchover.Member, error) {
	o, l, err := switchover.Observe(ctx, n)
	primary, _ := o.Member(o.Leader)
	if err != nil {
		return api.Repair{}, primary, err
	}
	repair, err := decideRepair(o, unverified)
	if errors.Is(err, errNoIntactCopy) {
		facts := restoreFacts{Observation: o, history: l.View.History, writesWait: n.World().WritesWait()}
		facts.backups, facts.listErr = r.listBackups(ctx)
		return repair, primary, fmt.Errorf("%w.\n%s", err, restoreAdvice(facts))
	}
	if err == nil {
		err = decideUnblocked(repair, n.World().WritesWait())
	}
	if err == nil && len(repair.Maps) > 0 {
		err = node.RequireOneVersion(n.World().Members)
	}
	if err == nil && len(repair.Copy) > 0 {
		err = requireCopy(ctx, n, cmp.Or(repair.Switchover, o.Leader), repair.Copy...)
	}
	return repair, primary, err
}

func (r repairer) plan(ctx context.Context, n *node.Node, req api.RepairRequest) (api.Plan, error) {
	repair, primary, err := r.evaluate(ctx, n, nil)
	p := api.Plan{Title: "Repair damaged data", Steps: []string{"Every data node verifies its data."}}
	if errors.Is(err, errNoIntactCopy) { // the operator may have restored the tables since
		p.Steps = append(p.Steps, strings.Split("If the known damage is still there, nothing changes, because "+err.Error(), "\n")...)
		return p, nil
	}
	if err != nil {
		return api.Plan{}, err
	}
	for _, index := range repair.Reindex {
		p.Steps = append(p.Steps, fmt.Sprintf("%s rebuilds %s, while writes continue.", primary.Name, index.Subject()))
	}
	for _, f := range repair.Maps {
		p.Steps = append(p.Steps, fmt.Sprintf("%s rebuilds a map of %s in place, while writes continue.", f.Node, f.Subject()))
	}
	if repair.Switchover != "" {
		p.Steps = append(p.Steps, fmt.Sprintf("If %s is intact, it takes over from %s.", repair.Switchover, primary.Name))
		p.Clients = api.SwitchoverPlan(primary.Name, repair.Switchover).Clients
	}
	fate := "moved aside"
	if req.Discard {
		fate = "DELETED"
	}
	for _, name := range repair.Copy {
		damage := n.World().Data[name].DamageText()
		p.Steps = append(p.Steps, fmt.Sprintf("The data of %s is %s, and the node is rebuilt. Damaged: %s.", name, fate, damage))
		p.Warning = "Until a rebuild is complete, that node cannot take over."
	}
	if len(p.Steps) == 1 {
		p.Steps = append(p.Steps, "No damage is known so far. If indexes or maps are damaged, they are rebuilt.")
	}
	p.Warning = strings.TrimSpace(p.Warning + " " + overwriteWarning(primary))
	return p, nil
}

// overwriteWarning covers the damage that reaches the replicas through the WAL.
func overwriteWarning(primary switchover.Member) string {
	if !slices.ContainsFunc(primary.Data.Damage, datacheck.Finding.SpreadsThroughWAL) {
		return ""
	}
	return primary.Name + " has served with missing pages or commits, and may have overwritten their rows on all nodes: " +
		"compare the tables with a backup (pgha help damaged-data)."
}

func (r repairer) run(ctx context.Context, n *node.Node, op *ops.Run, req api.RepairRequest) (api.Repair, error) {
	confirmed, verified, _ := r.evaluate(ctx, n, nil) // a refusal may rest on damage that is gone
	report, err := integrity.Verify(ctx, n, op, integrity.Options{})
	if err != nil {
		return api.Repair{}, err
	}
	var unverified []string
	for _, data := range report.Nodes {
		op.Report("%s", data.Summary())
		if data.NotVerified != "" {
			unverified = append(unverified, data.Node)
		}
	}
	repair, primary, err := r.evaluate(ctx, n, unverified)
	switch isEmpty := len(repair.Reindex)+len(repair.Maps)+len(repair.Copy) == 0; {
	case errors.Is(err, errNoIntactCopy):
		return api.Repair{}, cluster.Errorf(cluster.CodeConflict, "nothing was changed, because %s", err)
	case err != nil:
		return api.Repair{}, err
	case isEmpty:
		op.Report("the verified nodes need no repair")
		for _, name := range unverified {
			op.Report("warning: %s was not verified. If it does not follow the primary again by itself: pgha reinit %s", name, name)
		}
		return repair, nil
	case primary.Name != verified.Name:
		return api.Repair{}, primaryChangedError(verified.Name)
	case !decideCovered(confirmed, repair):
		return api.Repair{}, cluster.Errorf(cluster.CodeConflict,
			"nothing was changed, because the verification has found damage that the plan did not cover: repeat the command")
	}
	if err := applyRepair(ctx, n, op, repair, primary.Name, req.Discard); err != nil {
		return api.Repair{}, err
	}
	if warning := overwriteWarning(primary); warning != "" {
		op.Report("warning: %s", warning)
	}
	op.Report("the data is repaired; find the cause, starting with journalctl -k on the node that was damaged")
	return repair, nil
}

// applyRepair verifies after each kind of repair, which also ends the stored damage.
func applyRepair(ctx context.Context, n *node.Node, op *ops.Run, repair api.Repair, primary string, discard bool) error {
	if len(repair.Reindex)+len(repair.Maps) > 0 {
		op.IfAborted("some indexes or maps may be rebuilt already: repeat the command")
		if err := rebuildIndexes(ctx, n, op, primary, repair.Reindex); err != nil {
			return err
		}
		if err := rebuildMaps(ctx, n, op, primary, repair.Maps); err != nil {
			return err
		}
		if err := requireRepaired(ctx, n, op, repair.Copy); err != nil || len(repair.Copy) == 0 {
			return err
		}
	}
	if repair.Switchover != "" {
		if err := switchover.LeaveDamagedPrimary(ctx, n, op, repair.Switchover); err != nil {
			return err
		}
		primary = repair.Switchover
	}
	for _, name := range repair.Copy {
		if _, err := copyPrimary(ctx, n, op, primary, api.ReinitRequest{Node: name, Discard: discard}); err != nil {
			return err
		}
	}
	return requireRepaired(ctx, n, op, nil)
}

// requireRepaired verifies all nodes, and fails if any but the pending ones is damaged.
func requireRepaired(ctx context.Context, n *node.Node, op *ops.Run, pending []string) error {
	op.IfAborted("the steps so far are complete: see pgha doctor --data")
	report, err := integrity.Verify(ctx, n, op, integrity.Options{})
	for _, data := range report.Nodes {
		op.Report("%s", data.Summary())
		if data.IsDamaged() && !slices.Contains(pending, data.Node) {
			return fmt.Errorf("%s is still damaged after the repair: check its disk and its memory", data.Node)
		}
	}
	if err == nil && len(pending) == 0 {
		awaitRepairedStatus(ctx, n.Status, report)
	}
	return err
}

func rebuildIndexes(ctx context.Context, n *node.Node, steps ops.Steps, primary string, damage []datacheck.Finding) error {
	member, err := n.Member(primary)
	if err != nil {
		return err
	}
	for _, f := range damage {
		// A name in a statement must come from PostgreSQL itself: every member can write to etcd.
		relations, err := datacheck.Identify(ctx, []datacheck.Finding{f}, integrity.CopyOn(n, member))
		if err != nil {
			return err
		}
		index := relations[f.File]
		if index.Kind != datacheck.KindIndex { // it was dropped or rebuilt meanwhile
			continue
		}
		steps.Report("rebuilding %s", api.Printable(f.Subject()))
		dial := func(ctx context.Context) (*pgx.Conn, error) { return n.ConnectPostgres(ctx, member, index.Database) }
		if err := rebuildIndex(ctx, dial, steps, index); err != nil {
			return err
		}
	}
	return nil
}

func rebuildIndex(ctx context.Context, dial collation.DialFunc, steps ops.Steps, index datacheck.Relation) error {
	var reported string
	violation, err := collation.RebuildIndex(ctx, dial, index.Name, func(blocker string) {
		if blocker != "" && blocker != reported {
			steps.Report("waiting for the transaction of %s", api.Printable(blocker))
		}
		reported = blocker
	})
	if violation != nil {
		return fmt.Errorf("%s: correct the rows that this query shows in the database %s: %s",
			violation.Description, index.Database, violation.RowsSQL)
	}
	return err
}
