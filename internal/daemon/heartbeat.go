package daemon

import (
	"pgha/internal/daemon/contact"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node/programs"
)

// openHeartbeat prepares the heartbeat process, which every node has.
func (d *Daemon) openHeartbeat() (err error) {
	host := contact.Host{Log: d.opts.Log, Binary: d.image.Installed, OOMScoreAdj: programs.HeartbeatOOMScore()}
	if d.Config.Role == cluster.RoleData {
		host.OnStatus = func(status gate.HeartbeatStatus) {
			if d.keeper != nil { // nil until Run
				d.keeper.Gate.SetHeartbeatStatus(status)
			}
		}
	}
	d.heartbeat, err = contact.New(d.Node, host)
	return err
}

// heartbeatConfigFunc returns the function with which the gate configures the heartbeat process, or nil if there is no such process.
func (d *Daemon) heartbeatConfigFunc() func(gate.HeartbeatConfig) {
	if d.heartbeat == nil {
		return nil
	}
	return d.heartbeat.Configure
}
