package heartbeatproc

import (
	"context"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares the heartbeat process. m is nil if there is none.
func (m *Manager) Feature(n *node.Node) ops.Feature {
	f := ops.Feature{Tasks: func() { registerTasks(n) }}
	if m != nil {
		f.Loops = ops.Loops{"run heartbeats": m.Run}
		f.DataJobs = []schedule.Job{
			{Name: "fetch heartbeat keys", While: m.lacksKeys, Every: keyFetchInterval, Sooner: m.startupInterval, Run: m.fetchKeys},
		}
		f.DataReport = func(_ context.Context, r *api.Report) { r.Contact = m.Report() }
	}
	return f
}
