package dbimport

import (
	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares imports. They take no cluster lock, because an import may last for days.
func Feature(n *node.Node, command Command, ownsGate func() bool) ops.Feature {
	const changes = ops.DataNode | ops.Commit
	return ops.Feature{
		Operations: []ops.Spec{
			implement(api.OpImportCheck, ops.DataNode, nil, (*job).planStart, (*job).checkRequest),
			implement(api.OpImport, changes, command, (*job).planStart, (*job).start),
			implement(api.OpImportStatus, ops.DataNode, nil, (*job).planStatus, (*job).status),
			implement(api.OpImportVerify, ops.DataNode, nil, (*job).planStatus, (*job).rehearse),
			implement(api.OpImportFinish, changes, command, (*job).planFinish, (*job).finish),
			implement(api.OpImportAbort, changes, nil, (*job).planAbort, (*job).abort),
		},
		DataJobs: []schedule.Job{monitorJob(n, ownsGate), passwordsJob(n, ownsGate)},
	}
}
