package extension

import (
	"context"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
)

// Feature declares the operations on extensions. local is nil on a witness.
func Feature(n *node.Node, local *programs.Manager, runner *ops.Runner) ops.Feature {
	a := adder{runner}
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpExtensionAdd, ops.Lock|ops.DataNode|ops.Commit, a.plan, a.add),
			ops.Implement(api.OpExtensionUpdate, ops.Lock|ops.DataNode|ops.Commit, planUpdate, update),
			ops.Implement(api.OpExtensionDrop, ops.DataNode|ops.Commit, planDrop, drop),
			ops.Implement(api.OpExtensionList, ops.DataNode|ops.Query, ops.Shows[api.ExtensionRequest]("the extensions"), list),
		},
		Tasks: func() {
			installTask.Register(n, func(ctx context.Context, in api.ExtensionRequest) (node.None, error) {
				if _, err := cluster.ExtensionPackageSuffix(in.Package, n.Config.PGMajor()); err != nil {
					return node.None{}, err
				}
				return node.None{}, local.InstallExtension(context.WithoutCancel(ctx), in.Package) // dpkg must not be interrupted
			})
		},
	}
}
