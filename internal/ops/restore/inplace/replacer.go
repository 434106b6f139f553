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
	"pgha/internal/ops/restore/target"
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
	state, _, err := r.state.FetchWithRetry(ctx)
	if err != nil {
		return op, err
	}
	if state.Current == nil || !matches(*state.Current) || state.Current.Node != r.n.Config.Name {
		return op, cluster.Errorf(cluster.CodeConflict, "no restore step is pending on %s", r.n.Config.Name)
	}
	return *state.Current, nil
}

// handlePreflight serves [PreflightTask]. An empty request only asks whether this node can take part in a restore.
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
		if err := r.postgres.CheckMovable(); err != nil {
			if restoresIntoEmptyDir := out.Empty && req.To != nil; !restoresIntoEmptyDir {
				return out, err
			}
			out.Overwrite = true // nothing is lost
		}
	}
	switch {
	case req.Aside != "":
		isUsable, err := r.isFormerDataUsable(ctx, req)
		out.AsideUnusable = err == nil && !isUsable
		return out, err
	case req.To != nil:
		err = r.estimateRestore(ctx, *req.To, req.Discard || out.Overwrite, &out)
	}
	return out, err
}

// isFormerDataUsable reports whether an undo can start the former data that the request names.
func (r *replacer) isFormerDataUsable(ctx context.Context, req PreflightRequest) (bool, error) {
	aside := asidePath(r.n, operation{Aside: filepath.Base(req.Aside)})
	isIntact, err := datadirs.IsIntact(aside)
	if err != nil || !isIntact {
		return false, err
	}
	if req.AsideTimeline == 0 { // unknown
		return true, nil
	}
	return r.canResumeFormer(ctx, aside, req.AsideTimeline)
}

// estimateRestore plans the restore of a target, and adds its backup and its cost to out.
func (r *replacer) estimateRestore(ctx context.Context, to target.Target, overwrites bool, out *PreflightResult) error {
	if !r.planner.HasRepository() {
		return cluster.Errorf(cluster.CodeConflict,
			"backups are off, so the current state could not be restored later: use --beside, or first run pgha backup on")
	}
	makePlan := r.planReplacement
	if overwrites {
		makePlan = r.planOverwrite
	}
	plan, err := makePlan(ctx, to)
	if err != nil {
		return message.AsRefusal(err)
	}
	backup := plan.First()
	out.BackupEnd, out.Size = backup.Stop, backup.Size
	out.Warning = backup.DamageWarning(plan.To.At)
	out.CopiesFirst = !overwrites
	out.Until = plan.LastReached().At
	out.Free, err = r.disk.FreeSpace()
	return err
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
	if state.Current.Node != r.n.Config.Name { // only the restoring node's pg_control counts; a replica's may be incomplete
		return out, nil
	}
	control, err := r.disk.ReadControl(ctx)
	rescuesRemains := state.Current.Rescue != nil && !r.disk.HasDatabase()
	if control.Timeline == 0 || rescuesRemains { // only the repository can tell which timeline ends here
		control = pgdata.Control{Timeline: r.planner.ArchivedTimeline(ctx)}
	}
	out = HaltResult{
		At: worker.Now(r.n).UTC(), Timeline: control.Timeline, SegmentSize: control.SegmentSize, Clean: control.State == cleanShutdown,
	}
	return out, err
}

// rebuildWorkspace returns the workspace of an in-place restore.
func rebuildWorkspace(n *node.Node, disk *worker.Disk) engine.Workspace {
	w := disk.Workspace("restoring")
	dirs, err := datadirs.ListLinked(filepath.Clean(n.Config.Postgres.DataDir))
	n.Problem(api.CodeDataLayout, err)
	for _, dir := range dirs {
		w.ExternalDirs = append(w.ExternalDirs, dir.PendingPath())
	}
	return w
}

// asidePath returns the path of an operation's former data.
func asidePath(n *node.Node, op operation) string {
	return filepath.Join(filepath.Dir(filepath.Clean(n.Config.Postgres.DataDir)), op.Aside)
}
