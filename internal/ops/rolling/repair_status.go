package rolling

import (
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
)

// repairedStatusTimeout outlasts the interval at which a node samples PostgreSQL's statistics.
const repairedStatusTimeout = 20 * time.Second

// awaitRepairedStatus waits until the status agrees with a verification that has found no damage. Each node reports checksum failures
// from its own last sample and its own view of etcd, and both can predate the repair. A condition that stays is left to the status.
func awaitRepairedStatus(ctx context.Context, status func(context.Context) api.Status, report api.DataReport) {
	poll.Holds(ctx, 250*time.Millisecond, repairedStatusTimeout, func() bool {
		damage := status(ctx).Conditions.With(api.CodeDataDamaged, api.CodeChecksumFailures)
		return !slices.ContainsFunc(report.Nodes, func(data api.NodeData) bool {
			return data.NotVerified == "" && len(damage.On(data.Node)) > 0
		})
	})
}
