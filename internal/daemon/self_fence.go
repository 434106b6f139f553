package daemon

import (
	"pgha/internal/base/schedule"
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
)

// selfFenceFeature declares the checks that keep a removed or rolled-back node out of service.
func (d *Daemon) selfFenceFeature() ops.Feature {
	return ops.Feature{
		Endpoints: d.selfFence.Endpoints(),
		Jobs:      []schedule.Job{d.selfFence.ExchangeJob(), d.selfFence.MembershipJob()},
		Loops: ops.Loops{
			"announce generations": d.selfFence.AnnounceGenerations,
			"stay out of service":  d.selfFence.StopIfFenced,
			"stay removed":         d.selfFence.StopIfRemoved,
		},
	}
}

// selfFenceDeps returns the hooks that take this node out of service.
func (d *Daemon) selfFenceDeps() selffence.Deps {
	return selffence.Deps{
		Holds: &d.holds, Programs: d.programs, Position: d.walPosition,
		FenceGate: d.keeper.Fence, SupersedeGate: d.keeper.SetSuperseded,
		StopEtcd: func() {
			if srv := d.etcd.Server(); srv != nil {
				srv.Stop()
			}
		},
	}
}

// walPosition returns the end of this node's WAL, or 0 if unknown.
func (d *Daemon) walPosition() uint64 {
	if d.watcher == nil {
		return 0
	}
	p := d.watcher.Latest()
	return max(p.ReceivedLSN, p.WriteLSN)
}
