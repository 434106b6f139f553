package notify

import (
	"context"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares notifications. Its operations take no cluster lock, so they also work during a long operation.
func (m *Manager) Feature() ops.Feature {
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpNotifyAdd, ops.DataNode, m.planAdd, m.add),
			ops.Implement(api.OpNotifyRemove, ops.DataNode, m.planRemove, m.remove),
			ops.Implement(api.OpNotifyTest, ops.DataNode, m.planTest, m.test),
		},
		Endpoints: []node.Endpoint{node.Operator.Allow("GET "+api.PathNotify, m.serveList)},
		Tasks:     m.registerTasks,
		DataLoops: ops.Loops{"save notifications": m.saveChanges, "watch emergencies": m.watchEmergencies},
		DataJobs:  []schedule.Job{m.sendJob()},
		Keys:      []string{Key},
		Load:      m.LoadTargets,

		DataReport: func(_ context.Context, r *api.Report) { r.Notifies = m.hasTargets() },
	}
}
