package daemon

import (
	"context"

	"pgha/internal/daemon/hostevents"
)

func (d *Daemon) respondToHostEvents(ctx context.Context) error {
	host := hostevents.Host{Runner: d.runner, Programs: d.programs}
	if d.keeper != nil {
		host.Kernel = d.keeper.Kernel
	}
	return d.hostEvents.Respond(ctx, host)
}
