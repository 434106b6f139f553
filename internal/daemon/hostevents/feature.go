package hostevents

import (
	"context"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/ops"
)

// Feature declares the response to the cloud's notices.
func (m *Manager) Feature(deps Deps) ops.Feature {
	p := &poller{Manager: m}
	r := &responder{Manager: m, Deps: deps}
	return ops.Feature{
		Tasks: m.registerTasks,
		// There are two jobs, so that neither a slow request nor a switchover delays the other.
		Jobs: []schedule.Job{
			{Name: "poll host events", While: p.applies, Every: interval, Run: p.run},
			{Name: "respond to host events", Long: true, While: r.applies, Every: interval, WaitFirst: true, Run: r.run},
		},
		Report: func(_ context.Context, r *api.Report) { r.HostEvent = m.Current() },
	}
}
