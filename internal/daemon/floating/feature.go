package floating

import (
	"context"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares the floating address. m is nil on a witness.
func (m *Manager) Feature(runner *ops.Runner) ops.Feature {
	return ops.Feature{
		Endpoints:  []node.Endpoint{m.endpoint()},
		DataJobs:   []schedule.Job{m.bindingJob(), m.networkJob()},
		DataLoops:  ops.Loops{"move the floating address": func(ctx context.Context) error { return m.RunMover(ctx, runner) }},
		DataReport: func(_ context.Context, r *api.Report) { r.Floating = m.Report() },
	}
}
