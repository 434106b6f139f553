package restart

import (
	"context"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
)

// Feature declares restarts and reloads. local is nil on a witness.
func Feature(n *node.Node, local *programs.Manager, restartPostgres func(context.Context) error) ops.Feature {
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Long(ops.Implement(api.OpRestart, ops.Lock|ops.DataNode|ops.ReplicaOutage, planRestart, restart), restartCommand),
			ops.Implement(api.OpReload, ops.DataNode, planReload, reload),
		},
		Tasks: func() {
			ReloadTask.Register(n, node.Action(local.Reload))
			RestartTask.Register(n, node.Action(restartPostgres))
			RestartProcessesTask.Register(n, func(ctx context.Context, _ node.None) (out RestartedProcesses, err error) {
				out.Parts, err = local.RestartOutdated(ctx)
				return out, err
			})
		},
	}
}

func restartCommand(req api.RestartRequest) ops.CommandLine {
	return ops.CommandLine("pgha restart").Flag("rolling", req.Rolling).Flag("pending", req.Pending).Arg(req.Node)
}
