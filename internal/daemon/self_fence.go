package daemon

import (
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
