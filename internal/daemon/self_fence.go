package daemon

import (
	"context"
	"time"

	"pgha/internal/node/selffence"
)

// selfFenceHost returns the hooks that take this node out of service.
func (n *Daemon) selfFenceHost() selffence.Host {
	return selffence.Host{
		Holds: &n.holds, Programs: n.programs, Position: n.walPosition,
		FenceGate: func(reason string) {
			if n.keeper != nil {
				n.keeper.Gate.Fence(reason)
			}
		},
		SupersedeGate: func(superseded bool) {
			if n.keeper != nil {
				n.keeper.Gate.SetSuperseded(superseded)
			}
		},
		StopEtcd: func() {
			if srv := n.etcd.Load(); srv != nil {
				srv.Stop()
			}
		},
	}
}

// walPosition returns the end of this node's WAL, or 0 if unknown.
func (n *Daemon) walPosition() uint64 {
	if n.watcher == nil {
		return 0
	}
	p := n.watcher.Latest()
	return max(p.ReceivedLSN, p.WriteLSN)
}

// followGeneration makes one attempt to join g, while the local etcd member is stopped.
func (n *Daemon) followGeneration(ctx context.Context, g selffence.Generation) {
	n.SetEtcdState("joining a new generation")
	if err := n.recovery.Follow(ctx, g); err != nil {
		n.SetEtcdState(err.Error())
		n.waitBeforeEtcdRetry(ctx, time.Second)
	}
}
