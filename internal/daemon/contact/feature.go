package contact

import (
	"context"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares the heartbeat process. m is nil if there is none.
func (m *Manager) Feature(n *node.Node) ops.Feature {
	f := ops.Feature{Tasks: func() { registerTasks(n) }}
	if m != nil {
		f.Loops = ops.Loops{"run heartbeats": m.Run}
		f.DataReport = func(_ context.Context, r *api.Report) { r.Contact = m.Report() }
	}
	return f
}
