package major

import (
	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/ops"
)

// Feature declares the major upgrade.
func (u *Upgrader) Feature() ops.Feature {
	upgrade := ops.Implement(api.OpUpgradeMajor, ops.Lock|ops.DataNode|ops.ReplicaOutage, u.plan, u.run)
	return ops.Feature{
		Operations: []ops.Spec{ops.Resumable(ops.Long(upgrade, upgradeCommand), u.unfinished)},
		Tasks:      u.registerTasks,
		DataJobs:   []schedule.Job{u.phaseJob(), u.postUpgradeJob()},
		Keys:       []string{ops.KeyMajor},
		Load:       u.LoadState,
	}
}
