package recovery

import (
	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares recoveries and site moves. They take no lock, because there may be no quorum to grant it.
func (r *Recovery) Feature() ops.Feature {
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpRecoverQuorum, 0, r.planOperation, r.recoverQuorum),
			ops.Implement(api.OpSnapshotRestore, 0, r.planOperation, r.restoreSnapshot),
			ops.Long(ops.Implement(api.OpSiteMove, ops.DataNode, r.planMove, r.moveSite), r.moveCommand),
		},
		Endpoints: []node.Endpoint{
			node.Operator.Allow("POST /v1/recovery", r.planHandler),
			node.Operator.Allow("POST /v1/snapshots", r.snapshotHandler),
			node.Members.Allow("POST "+pathFollow, r.followHandler),
		},
		Jobs:       []schedule.Job{r.snapshotJob()},
		DataJobs:   []schedule.Job{r.changeSnapshotJob(), r.sourceJob()},
		DataReport: r.reportSource,
	}
}

// moveCommand names this node, because the same command on another node moves the primary there.
func (r *Recovery) moveCommand(req api.SiteMoveRequest) ops.CommandLine {
	line := ops.CommandLine("pgha site move").Flag("allow-data-loss", req.AllowDataLoss).Flag("take-over", req.Repository.TakeOver).
		Flag("overrule", req.Repository.Overrule).Flag("no-replay", req.Repository.NoReplay)
	return (line + " # on").Arg(r.n.Config.Name)
}
