package daemon

import (
	"context"

	"pgha/embedded"
	"pgha/internal/daemon/hostevents"
)

func (n *Daemon) respondToHostEvents(ctx context.Context) error {
	host := hostevents.Host{Runner: n.runner, Programs: n.programs}
	if n.keeper != nil {
		host.Kernel = n.keeper.Kernel
	}
	return n.hostEvents.Respond(ctx, host)
}

// avoidEtcdLeader keeps Raft leadership off the named node. An election during its pause would delay the write lease's renewal.
func (d *leaderDuties) avoidEtcdLeader(o *embedded.PlacementObservation, st embedded.Status, name string) {
	for _, m := range st.Members {
		if d.memberName(st, m.ID) == name {
			o.Reachable[m.ID] = false
			o.Damaged = o.Damaged || m.ID == o.LeaderID // moves the leadership even off a witness
		}
	}
}
