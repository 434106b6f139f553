package reindex

import (
	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares the operations on collations. They take no cluster lock: a reindex may take hours, and must not block a switchover.
// A switchover aborts the work, which is safe to retry.
func Feature(n *node.Node) ops.Feature {
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpCollationRefresh, ops.DataNode, planRefresh, refresh),
			ops.Long(ops.Patient(ops.Implement(api.OpCollationReindex, ops.DataNode, planReindex, reindex)), requestCommand),
		},
		Endpoints: []node.Endpoint{node.Operator.Allow("GET /v1/collations", node.Replies(n, List))},
	}
}

func requestCommand(req api.CollationRequest) ops.CommandLine {
	return ops.CommandLine("pgha collation reindex").Arg(req.Database)
}
