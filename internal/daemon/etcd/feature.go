package etcd

import (
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares the member and its checks.
func (l *Local) Feature() ops.Feature {
	hashes := &hashCheck{local: l}
	return ops.Feature{
		Endpoints: []node.Endpoint{
			node.Members.Allow("GET "+api.PathAlive, l.serveAlive), node.Operator.Allow("GET "+api.PathEtcd, l.serveView),
		},
		Loops: ops.Loops{"run etcd": l.Run},
		Jobs: []schedule.Job{
			{Name: "check etcd's CAs", Every: time.Second, WaitFirst: true, Run: l.checkTrust},
			{Name: "maintain etcd", Every: leaderInterval, WaitFirst: true, Run: NewLeaderDuties(l).run},
			{Name: "compare etcd's members", Every: maxHashCheckInterval, Sooner: hashes.interval, Run: hashes.run},
		},
		Report: l.report,
	}
}
