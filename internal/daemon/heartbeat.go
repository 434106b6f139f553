package daemon

import (
	"pgha/internal/daemon/contact"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node/programs"
)

// openHeartbeat prepares the heartbeat process, which every node has.
func (n *Daemon) openHeartbeat() (err error) {
	host := contact.Host{Log: n.opts.Log, Binary: n.image.Installed, OOMScoreAdj: programs.HeartbeatOOMScore()}
	if n.Config.Role == cluster.RoleData {
		host.OnStatus = func(status gate.HeartbeatStatus) {
			if n.keeper != nil { // nil until Run
				n.keeper.Gate.SetHeartbeatStatus(status)
			}
		}
	}
	n.heartbeat, err = contact.New(n.Node, host)
	return err
}

// heartbeatConfigFunc returns the function with which the gate configures the heartbeat process, or nil if there is no such process.
func (n *Daemon) heartbeatConfigFunc() func(gate.HeartbeatConfig) {
	if n.heartbeat == nil {
		return nil
	}
	return n.heartbeat.Configure
}
