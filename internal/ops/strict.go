package ops

import (
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// refuseIfWritesWait refuses an operation whose commits could not be replicated in strict mode.
func refuseIfWritesWait(needs Needs, w node.World) error {
	if needs&Commit == 0 || !w.WritesWait() {
		return nil
	}
	return cluster.Errorf(cluster.CodeUnavailable, "writes wait, because strict mode is on and no replica is in sync: bring a replica back; %s",
		node.DisableStrictHint)
}

const strictWarning = "strict mode is on, so all writes wait while no replica is in sync; " + node.DisableStrictHint

func mayStopWrites(needs Needs, w node.World) bool {
	return needs&ReplicaOutage != 0 && w.Settings.Strict && len(w.DataNodesIn(w.Settings.ActiveSite())) <= 2
}

// addStrictWarning adds the write outage of strict mode to the plan of an operation that may stop the only replica.
func addStrictWarning(p api.Plan, needs Needs, w node.World) api.Plan {
	if !mayStopWrites(needs, w) || len(p.Steps) == 0 {
		return p
	}
	if p.Warning != "" {
		p.Warning = strings.TrimSuffix(p.Warning, ".") + "; "
	}
	p.Warning += strictWarning
	return p
}
