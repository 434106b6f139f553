package rolling

import (
	"context"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/pg/datacheck"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// Feature declares the work on one node at a time. local and watcher are nil on a witness.
func Feature(
	n *node.Node, local *programs.Manager, user pgdata.Reader, runner *ops.Runner, watcher *postgres.Watcher, backups ListBackups,
) ops.Feature {
	repair := repairer{listBackups: backups}
	reinitSpec := ops.Implement(api.OpReinit, stopsPostgres, planReinit, reinit)
	repairSpec := ops.Implement(api.OpRecoverData, stopsPostgres, repair.plan, repair.run)
	primaryTimeline := func() int { // 0 unless this node admits writers
		if !n.AdmitsWriters() {
			return 0
		}
		return watcher.Latest().Timeline
	}
	ahead := &aheadWatch{n: n, primaryTimeline: primaryTimeline}
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Resumable(ops.Long(reinitSpec, reinitCommand), unfinishedCopy(n, finishReinit)),
			ops.Resumable(ops.Long(repairSpec, repairCommand), unfinishedCopy(n, finishRepair)),
			ops.Quick(ops.Implement(api.OpMaintenance, stopsPostgres, planMaintenance, runMaintenance)),
			ops.Long(ops.Implement(api.OpUpgradePostgres, stopsPostgres, planUpgradePostgres, upgradePostgres), minorUpgradeCommand),
		},
		Endpoints: []node.Endpoint{node.Operator.Allow("GET /v1/packages", node.Replies(n, listPackages))},
		Tasks: func() {
			integrity.RegisterRewindTasks(n)
			integrity.RegisterChecksumsTask(n, local.DatabaseCommand)
			PackagesTask.Register(n,
				func(ctx context.Context, _ node.None) (api.PackagesReport, error) { return local.Packages(ctx) })
			UpgradePackagesTask.Register(n, func(ctx context.Context, _ node.None) (out UpgradedPackages, err error) {
				out.Changed, err = local.UpgradePackages(ctx)
				return out, err
			})
			SetAsideTask.Register(n, func(ctx context.Context, in SetAsideRequest) (out SetAsideResult, err error) {
				out.Path, err = local.SetAside(ctx, in.Bytes, in.Primary)
				if err == nil && out.Path != "" && in.Keep {
					err = patroni.OldData(out.Path).MarkKept()
				}
				return out, err
			})
			clearMapTask.Register(n, func(ctx context.Context, in clearMapRequest) (none node.None, err error) {
				return none, datacheck.ClearMap(ctx, n.Config.Postgres.DataDir, in.File, in.Checksums)
			})
			unreadableTask.Register(n, func(context.Context, node.None) ([]string, error) {
				return user.Unreadable(n.Config.Postgres.DataDir, true), nil
			})
			unwritableTask.Register(n, func(ctx context.Context, in unwritableRequest) ([]string, error) {
				return findUnwritable(ctx, local.DatabaseCommand, in.Dirs)
			})
			DiscardTask.Register(n, func(ctx context.Context, in DiscardRequest) (none node.None, err error) {
				return none, local.Discard(ctx, in.Primary)
			})
		},
		DataJobs:   []schedule.Job{rejoinJob(n, runner, primaryTimeline), ahead.job(), integrity.RestoreHoldJob(n)},
		DataReport: ahead.report,
	}
}

func listPackages(ctx context.Context, n *node.Node) (none api.PackagesResult, err error) {
	if err := n.RequireDataNode("has none of these packages"); err != nil {
		return none, err
	}
	return Packages(ctx, n)
}
