// Package rolling takes one node at a time out of service for work on it, while the others serve clients: new packages, a new copy of
// the data, the repair of damaged data, or maintenance of the host.
package rolling

import (
	"context"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
)

const stopsPostgres = ops.Lock | ops.DataNode | ops.ReplicaOutage

// Feature declares the work on one node at a time. local is nil on a witness. primaryTimeline returns 0 unless this node is the primary.
func Feature(n *node.Node, local *programs.Manager, runner *ops.Runner, primaryTimeline func() int, backups ListBackups) ops.Feature {
	repair := repairer{listBackups: backups}
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpReinit, stopsPostgres, planReinit, reinit),
			ops.Implement(api.OpRecoverData, stopsPostgres, repair.plan, repair.run),
			ops.Implement(api.OpMaintenance, stopsPostgres, planMaintenance, runMaintenance),
			ops.Implement(api.OpUpgradePostgres, stopsPostgres, planUpgradePostgres, upgradePostgres),
		},
		Endpoints: []node.Endpoint{node.Operator.Allow("GET /v1/packages", node.Replies(n, listPackages))},
		Tasks: func() {
			PackagesTask.Register(n,
				func(ctx context.Context, _ node.None) (api.PackagesReport, error) { return local.Packages(ctx) })
			UpgradePackagesTask.Register(n, func(ctx context.Context, _ node.None) (out UpgradedPackages, err error) {
				out.Changed, err = local.UpgradePackages(ctx)
				return out, err
			})
			SetAsideTask.Register(n, func(ctx context.Context, in SetAsideRequest) (out SetAsideResult, err error) {
				out.Path, err = local.SetAside(ctx, in.Bytes, in.Primary)
				return out, err
			})
			DiscardTask.Register(n, func(ctx context.Context, in DiscardRequest) (none node.None, err error) {
				return none, local.Discard(ctx, in.Primary)
			})
		},
		DataLoops: ops.Loops{
			"copy the data to a former site": func(ctx context.Context) error { return runRejoin(ctx, n, runner, primaryTimeline) },
		},
	}
}

func listPackages(ctx context.Context, n *node.Node) (none api.PackagesResult, err error) {
	if err := n.RequireDataNode("has none of these packages"); err != nil {
		return none, err
	}
	return Packages(ctx, n)
}

// Tasks that a node runs on its own host.
var (
	// PackagesTask reports the running, installed and available versions.
	PackagesTask = node.Task[node.None, api.PackagesReport]{Name: "packages"}
	// UpgradePackagesTask upgrades the packages on disk, and restarts nothing.
	UpgradePackagesTask = node.Task[node.None, UpgradedPackages]{Name: "upgrade-packages"}
	// SetAsideTask stops PostgreSQL, moves its data aside, and lets Patroni copy the
	// primary's.
	SetAsideTask = node.Task[SetAsideRequest, SetAsideResult]{Name: "set-data-aside"}
	// DiscardTask is like SetAsideTask but deletes the data. It is used when Patroni, which normally does this, is unreachable.
	DiscardTask = node.Task[DiscardRequest, node.None]{Name: "discard-data"}
)

// UpgradedPackages lists package changes in the form "postgresql-15 15.14-0+deb12u1 -> 15.15-0+deb12u1".
type UpgradedPackages struct {
	Changed []string `json:"changed"`
}

// SetAsideRequest is the input to SetAsideTask.
type SetAsideRequest struct {
	Bytes   uint64 `json:"bytes"`   // free space needed for the copy
	Primary string `json:"primary"` // in the caller's view
}

// DiscardRequest names the primary to copy from.
type DiscardRequest struct {
	Primary string `json:"primary"` // in the caller's view
}

// SetAsideResult holds the location of the old data.
type SetAsideResult struct {
	Path string `json:"path"` // "" if there was none
}
