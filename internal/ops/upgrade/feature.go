package upgrade

import (
	"context"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares upgrades and restarts of pgha itself.
func (m *Manager) Feature() ops.Feature {
	upgrade := ops.Implement(api.OpUpgrade, ops.Lock|ops.DataNode, m.describeUpgrade, m.upgrade)
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Resumable(ops.Long(upgrade, upgradeCommand), m.unfinished),
			ops.Implement(api.OpRestartDaemon, ops.Lock, m.describeRestart, m.runRestart),
		},
		Endpoints: []node.Endpoint{
			node.DataMembers.Allow("PUT "+pathProgram, m.serveUpload),
			node.DataMembers.Allow("POST "+pathProgramCheck, m.serveCheck),
			node.DataMembers.Allow("POST "+pathProgramTrial, m.serveTrial),
		},
		Loops: ops.Loops{"check the new version": m.runTrial},
		Jobs:  []schedule.Job{m.unitJob(), m.installedJob()},
		Report: func(_ context.Context, r *api.Report) {
			r.Installed, r.Upgrade = m.InstalledVersion(), m.image.Report()
		},
	}
}
