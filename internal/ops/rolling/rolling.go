// Package rolling takes one node at a time out of service for work on it, while the others serve clients: new packages, a new copy of
// the data, or maintenance of the host.
package rolling

import (
	"pgha/api"
	"pgha/internal/ops"
)

const stopsPostgres = ops.Lock | ops.DataNode | ops.ReplicaOutage

// Operations lists the operations of this package.
var Operations = []ops.Spec{
	ops.Implement(api.OpReinit, stopsPostgres, planReinit, reinit),
	ops.Implement(api.OpMaintenance, stopsPostgres, planMaintenance, runMaintenance),
	ops.Implement(api.OpUpgradePostgres, stopsPostgres, planUpgradePostgres, upgradePostgres),
}
