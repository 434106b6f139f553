package inplace

import (
	"context"
	"path/filepath"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/planner"
	"pgha/internal/ops/restore/worker"
)

// replacer serves the tasks of a restore on this node: it stops PostgreSQL, builds the restored data and puts it in place.
type replacer struct {
	n         *node.Node
	postgres  ops.LocalPostgres
	state     *Store
	jobs      *worker.Jobs
	disk      *worker.Disk
	planner   *planner.Planner
	holder    *holder
	leftovers *leftovers
}

// assignedOperation returns the current operation, or fails unless it matches and is assigned to this node.
func (r *replacer) assignedOperation(ctx context.Context, matches func(operation) bool) (op operation, err error) {
	c, _, err := r.state.FetchWithRetry(ctx)
	if err != nil {
		return op, err
	}
	if c.Current == nil || !matches(*c.Current) || c.Current.Node != r.n.Config.Name {
		return op, cluster.Errorf(cluster.CodeConflict, "no restore step is pending on %s", r.n.Config.Name)
	}
	return *c.Current, nil
}

func (r *replacer) handlePreflight(ctx context.Context, req PreflightRequest) (out PreflightResult, err error) {
	if busy := r.jobs.Blocking(); busy != "" {
		return out, cluster.Errorf(cluster.CodeConflict, "%s is in progress on %s: follow or cancel it with pgha operation",
			busy, r.n.Config.Name)
	}
	if unfit := r.n.ProblemsOf(api.CodePatroniUnfit); len(unfit) > 0 {
		return out, cluster.Errorf(cluster.CodeConflict, "a restore restarts Patroni on %s: %s", r.n.Config.Name, unfit[0])
	}
	out.Empty = datadirs.IsEmptyData(r.n.Config.Postgres.DataDir)
	if err := r.postgres.CheckMounted(); err != nil {
		return out, err
	}
	if !req.Discard {
		err := r.postgres.CheckMovable()
		if err != nil && (!out.Empty || req.To == nil) {
			return out, err
		}
		req.Discard, out.Overwrite = err != nil, err != nil
	}
	if req.Aside != "" {
		aside := asidePath(r.n, operation{Aside: filepath.Base(req.Aside)})
		usable, err := datadirs.IsIntact(aside)
		if err == nil && usable && req.AsideTimeline != 0 {
			usable, err = r.canResumeFormer(ctx, aside, req.AsideTimeline)
		}
		out.AsideUnusable = err == nil && !usable
		return out, err
	}
	if req.To == nil {
		return out, nil
	}
	if _, err := r.planner.Repository(); err != nil {
		return out, cluster.Errorf(cluster.CodeConflict,
			"backups are off, so the current state could not be restored later: use --beside, or first run pgha backup on")
	}
	makePlan := r.planReplacement
	if req.Discard {
		makePlan = r.planOverwrite
	}
	plan, err := makePlan(ctx, *req.To)
	if err != nil {
		return out, message.AsRefusal(err)
	}
	out.BackupEnd, out.Size, out.Warning = plan.First().Stop, plan.First().Size, plan.First().DamageWarning(plan.To.At)
	out.CopiesFirst, out.Until = !req.Discard, plan.LastReached().At
	out.Free, err = r.disk.FreeSpace()
	return out, err
}

// handleHalt stops this node's PostgreSQL if the stored phase requires it. A delayed request must not stop a serving PostgreSQL.
func (r *replacer) handleHalt(ctx context.Context, _ node.None) (out HaltResult, err error) {
	state, _, err := r.state.FetchWithRetry(ctx)
	if err != nil {
		return out, err
	}
	if decideMayRun(state.Current, r.n.Config.Name) {
		return out, cluster.Errorf(cluster.CodeConflict, "no restore requires stopping PostgreSQL on %s", r.n.Config.Name)
	}
	r.jobs.CancelCheck("the restore of the cluster") // a replica may need the space for a new copy
	// Finish the shutdown even if the caller disconnects.
	stopCtx, cancel := stall.WithLimit(context.WithoutCancel(ctx), ops.HaltStallLimit)
	defer cancel()
	if err := r.holder.halt(stopCtx); err != nil {
		return out, err
	}
	if datadirs.IsEmptyData(r.n.Config.Postgres.DataDir) && r.postgres.CheckMounted() == nil {
		if err := r.disk.MakeDataDir(); err != nil {
			return out, err
		}
	}
	if state.Current.Node != r.n.Config.Name { // its data may be an incomplete copy
		return out, nil
	}
	control, err := r.disk.ReadControl(ctx)
	if control.Timeline == 0 || state.Current.Rescue != nil && !r.disk.HasDatabase() {
		control = pgdata.Control{Timeline: r.planner.ArchivedTimeline(ctx)}
	}
	out = HaltResult{worker.Now(r.n).UTC(), control.Timeline, control.SegmentSize, control.State == cleanShutdown}
	return out, err
}

// rebuildWorkspace returns the workspace of an in-place restore.
func rebuildWorkspace(n *node.Node, disk *worker.Disk) engine.Workspace {
	p := disk.Workspace("restoring")
	dirs, err := datadirs.ListLinked(filepath.Clean(n.Config.Postgres.DataDir))
	n.Problem(api.CodeDataLayout, err)
	for _, dir := range dirs {
		p.ExternalDirs = append(p.ExternalDirs, dir.PendingPath())
	}
	return p
}

// asidePath returns the path of an operation's former data.
func asidePath(n *node.Node, op operation) string {
	return filepath.Join(filepath.Dir(filepath.Clean(n.Config.Postgres.DataDir)), op.Aside)
}
