package upgrade

import (
	"context"
	"fmt"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// upgradeCommand names the binary by its version, because the daemon reads only a temporary copy.
func upgradeCommand(req api.UpgradeRequest) ops.CommandLine {
	command := ops.CommandLine("pgha upgrade --binary FILE").Option("node", req.Node).Flag("allow-older", req.AllowOlder)
	return (command + " # FILE is pgha").Arg(req.Version)
}

// restartPoint is an upgrade that has restarted its own daemon with the new version.
type restartPoint struct {
	Node    string `json:"node"`
	Version string `json:"version"`
	SHA256  string `json:"sha256"`
}

// continueAfterTrial lets the next daemon upgrade the remaining nodes. An older version may not know how.
func (m *Manager) continueAfterTrial(run *ops.Run, req api.UpgradeRequest) {
	if req.Node != "" || req.AllowOlder {
		return
	}
	run.NeedsNodes(m.n.Config.Name)
	run.SaveResumePoint(restartPoint{Node: m.n.Config.Name, Version: req.Version, SHA256: req.SHA256})
	run.ResumeAfterRestart()
}

// unfinished returns the rest of an upgrade. Only the restarted node continues it, and only with the version that has passed its trial.
func (m *Manager) unfinished(point *restartPoint) *ops.Unfinished {
	if point == nil || !node.HasMember(m.n.World().Members, point.Node) {
		return nil
	}
	work := &ops.Unfinished{Delay: ops.CommandDelay}
	if point.Node != m.n.Config.Name || m.image.activeTrial() != nil {
		return work
	}
	work.Run = func(ctx context.Context, run *ops.Run) (any, error) {
		if api.Version != point.Version {
			return nil, fmt.Errorf("%s runs %s again, as the trial of %s has failed: see pgha events",
				point.Node, api.Version, point.Version)
		}
		return m.upgrade(ctx, m.n, run, api.UpgradeRequest{File: m.image.Installed, SHA256: point.SHA256, Version: point.Version})
	}
	return work
}
