package daemon

import (
	"pgha/internal/node/selffence"
)

// standingHost is what this node does when it must not serve any more.
func (n *Daemon) standingHost() selffence.Host {
	return selffence.Host{
		Holds: &n.holds, Programs: n.programs, Position: n.position,
		Ban: func(why string) {
			if n.keeper != nil {
				n.keeper.Gate.Ban(why)
			}
		},
		StopEtcd: func() {
			if srv := n.etcd.Load(); srv != nil {
				srv.Stop()
			}
		},
	}
}

// position is how much WAL this node has; 0 while that is not known.
func (n *Daemon) position() uint64 {
	if n.watcher == nil {
		return 0
	}
	p := n.watcher.Latest()
	return max(p.ReceivedLSN, p.WriteLSN)
}
