package inplace

import (
	"context"
	"fmt"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/advice"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/rescue"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/patroni"
)

// isRescue reports whether a new restore must run as a rescue: see package rescue. A restore to an earlier target is an ordinary one
// if the last primary has its data and all data nodes are in service.
func (req request) isRescue() bool {
	if _, err := rescue.Decide(req.outage); err != nil || req.undo || req.leader != "" {
		return false
	}
	lastPrimaryHasData := slices.ContainsFunc(req.outage.Nodes,
		func(d rescue.DataNode) bool { return d.Name == req.gateOwner && d.Data == api.DataDirPresent })
	return req.to.IsLatest() || !lastPrimaryHasData || slices.ContainsFunc(req.outage.Nodes, rescue.DataNode.IsAbsent)
}

// makeRescue turns a new restore into a rescue. It reserves every timeline that a node may have used without archiving it.
func (op *operation) makeRescue(ctx context.Context, n *node.Node, o rescue.Outage) error {
	parts, err := rescue.Decide(o)
	if err != nil {
		return err
	}
	l, err := n.Leadership(ctx)
	if err != nil {
		return err
	}
	highest := max(l.View.NewestTimeline(), l.View.TimelineRules().Next, l.Record.Acked.Timeline)
	if len(parts.Absent) > 0 {
		highest += patroni.UnrecordedPromotions
	}
	parts.Traces = rescue.TracesOf(l)
	parts.NewerCopies = advice.DescribeNewerCopies(n.Status(ctx).Members, parts.Node, parts.Reach)
	op.Rescue, op.Node = &parts, parts.Node
	op.ReservedTimeline = uint32(highest)
	return nil
}

// setTarget sets the operator's target. For a rescue, the latest state is whatever the archive reaches.
func (op *operation) setTarget(t target.Target) {
	t.ArchiveEnd = op.Rescue != nil && t.IsLatest()
	op.To, op.Target = t.String(), t
}

// checkKnownLoss refuses to restore "the latest state" if a later one is known. Any other target says itself what is given up.
func (op operation) checkKnownLoss(isAllowed bool) error {
	if isAllowed || !op.replaysRemainingWAL() || op.Rescue.NewerCopies == "" {
		return nil
	}
	return cluster.Errorf(cluster.CodeConflict, "the restore would lose commits: %s. See pgha status for a way to keep them, "+
		"or give them up with --allow-data-loss", op.Rescue.NewerCopies)
}

// needs reports whether the operation works on a data node.
func (op operation) needs(name string) bool {
	return op.Rescue == nil || !slices.Contains(op.Rescue.Absent, name)
}

// replaysRemainingWAL reports whether the operation is a rescue to the latest state. Only that replays WAL from the node's own pg_wal.
func (op operation) replaysRemainingWAL() bool { return op.Rescue != nil && op.Target.ArchiveEnd }

// keepsFormerData reports whether the data that the restore moves aside may have the only copy of commits. It then never expires.
func (op operation) keepsFormerData() bool {
	movesDataAside := !op.Discard && !op.WasEmpty
	return op.replaysRemainingWAL() && movesDataAside && slices.Contains(op.Rescue.MayBeNewer, op.Node)
}

// willFollow reports whether it is worth waiting for a replica after the operation.
func (op operation) willFollow(ctx context.Context, n *node.Node, m cluster.Member) bool {
	mayBeNewer := op.Rescue != nil && slices.Contains(op.Rescue.MayBeNewer, m.Name)
	if !op.needs(m.Name) || mayBeNewer {
		return false
	}
	r, err := n.FetchReport(ctx, m)
	return err != nil || !r.DataDir.Blocked
}

// describeRescue says what a rescue loses.
func (p preflight) describeRescue() string {
	op := p.next
	lost := "Later commits are lost."
	hasRemainingWAL := func(d rescue.DataNode) bool { return d.Name == op.Node && d.Repository.Continued.LSN != 0 }
	if slices.ContainsFunc(p.outage.Nodes, hasRemainingWAL) {
		lost = "It then replays the WAL that remains in its data directory. Any later commits are lost."
	}
	if !op.Target.ArchiveEnd {
		lost = fmt.Sprintf("Every commit after %s is discarded.", op.To)
	}
	premise := "No node in service has usable data."
	if op.Rescue.MustReach.LSN != 0 {
		premise = "No node in service has usable data that is newer than the latest restorable state."
	}
	text := fmt.Sprintf("%s %s restores from the repository, whose WAL was archived until %s. %s",
		premise, op.Node, message.Time(p.nodeResult.Until), lost)
	if newer := op.Rescue.MayBeNewer; len(newer) > 0 {
		text += fmt.Sprintf(" %s may hold newer commits: pgha keeps such data in a directory beside the restored data.",
			api.AndList(newer))
	}
	if op.Rescue.NewerCopies != "" {
		text += " A newer copy exists: " + op.Rescue.NewerCopies + "."
	}
	for _, d := range p.outage.Nodes {
		if d.Repository.State == api.RepositoryUnreachable {
			text += " The repository of " + d.Name + " could not be checked, and may have newer commits."
		}
	}
	return text
}

// withRemainingWAL returns the plan of an operation, extended by the WAL that only this node's data directory has.
func (r *replacer) withRemainingWAL(ctx context.Context, op operation, plan selection.Plan) (selection.Plan, error) {
	if !op.replaysRemainingWAL() {
		return plan, nil
	}
	l, err := r.n.Leadership(ctx)
	if err != nil {
		return plan, err
	}
	warn := func(err error) {
		r.n.Log.Warn("the restore continues, but the archive may have a gap before the next full backup", "err", err)
	}
	return op.Rescue.ExtendPlan(ctx, plan, rebuildWorkspace(r.n, r.disk), r.n.Config.Postgres.DataDir, rescue.TracesOf(l), op.Discard, warn)
}

// archiveBeforeOverwrite archives all remaining WAL of a rescue that can no longer be cancelled, and is about to overwrite it.
func (r *replacer) archiveBeforeOverwrite(ctx context.Context, op operation) error {
	dataDir := r.n.Config.Postgres.DataDir
	if _, isDone, err := engine.ReadMarker(dataDir, op.ID); err != nil || isDone || !op.replaysRemainingWAL() {
		return err
	}
	plan, err := r.planOverwrite(ctx, op.Target)
	if err != nil {
		return message.AsRefusal(err)
	}
	run, _, err := rescue.FindRemainingWAL(ctx, plan, dataDir)
	for i := 0; err == nil && i < len(run.Files); i++ {
		err = plan.Repository.Push(ctx, run.Files[i])
	}
	if err != nil {
		return fmt.Errorf("the remaining WAL could not be archived, so nothing was overwritten: %w", message.AsRefusal(err))
	}
	return nil
}
