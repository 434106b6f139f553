package etcd

import (
	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares the member and its checks.
func (l *Local) Feature() ops.Feature {
	return ops.Feature{
		Endpoints: []node.Endpoint{
			node.Members.Allow("GET "+api.PathAlive, l.serveAlive), node.Operator.Allow("GET "+api.PathEtcd, l.serveView),
		},
		Loops: ops.Loops{
			"run etcd": l.Run, "watch etcd's CAs": l.runTrustCheck, "lead": l.runLeaderDuties, "compare etcd's members": l.runHashCheck,
		},
		Report: l.report,
	}
}
