package gatekeeper

import (
	"context"
	"net/netip"

	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
)

// Feature declares the routing of clients and the gate's part in a switchover. k is nil on a witness. syncFloating applies the gate's
// status to the floating address and returns the address, if any.
func (k *Keeper) Feature(n *node.Node, syncFloating func() netip.Addr) ops.Feature {
	return ops.Feature{
		Endpoints: []node.Endpoint{k.endpoint(n)},
		Tasks: func() {
			switchover.HoldTask.Register(n, func(ctx context.Context, req switchover.HoldRequest) (node.None, error) {
				return k.PrepareStop(ctx, req, syncFloating)
			})
			switchover.HoldNoticeTask.Register(n, func(_ context.Context, notice switchover.HoldNotice) (node.None, error) {
				k.RecordHold(notice)
				return node.None{}, nil
			})
			switchover.CatchUpTask.Register(n, k.CatchUp)
			switchover.ReleaseTask.Register(n, func(ctx context.Context, _ node.None) (switchover.HoldResult, error) {
				return k.ReleaseHold(ctx)
			})
		},
		DataLoops: ops.Loops{"route": k.RunRouter},
		DataJobs: []schedule.Job{
			k.reaperJob(),
			k.readersJob(),
			k.primaryPathJob(),
			k.backlogJob(),
			k.replayMeterJob(),
			k.sizesJob(),
			k.overloadJob(),
			k.poolerJob(),
			{Name: "check connection tracking", Every: bypassCheckDelay, WaitFirst: true, Run: k.checkConnectionTracking},
		},
	}
}
