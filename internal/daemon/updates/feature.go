package updates

import (
	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/ops"
)

// Feature declares rolling updates and reboots. Its operations take no lock, because a step of the run may hold it.
func (m *Manager) Feature(runner *ops.Runner) ops.Feature {
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpReboot, ops.DataNode|ops.ReplicaOutage, m.planReboot, m.startReboot),
			m.implementChange(api.OpUpdatesCancel, "Cancel", "No further step begins.", cancelRun),
			m.implementChange(api.OpUpdatesAck, "Acknowledge", "The condition ends, and new runs may start.", acknowledgeRun),
		},
		Tasks:    m.registerTasks,
		DataJobs: []schedule.Job{m.advanceJob(runner), m.extendJob()},
		Keys:     []string{KeyRun},
		Load:     m.LoadState,
	}
}
