package hostevents

import (
	"context"

	"pgha/api"
	"pgha/internal/ops"
)

// Feature declares the response to the cloud's notices.
func (m *Manager) Feature(host Host) ops.Feature {
	return ops.Feature{
		Tasks: m.registerTasks,
		Loops: ops.Loops{
			"poll host events":       m.Poll,
			"respond to host events": func(ctx context.Context) error { return m.Respond(ctx, host) },
		},
		Report: func(_ context.Context, r *api.Report) { r.HostEvent = m.Current() },
	}
}
