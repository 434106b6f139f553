package health

import (
	"slices"

	"pgha/api"
	"pgha/internal/node"
)

// runningOperations returns what the members say that they run.
func runningOperations(w node.World, reports map[string]api.Report) (running []api.Operation) {
	for _, m := range w.Members {
		running = append(running, reports[m.Name].Operations...)
	}
	return running
}

// markStopped marks the stored phases that no operation advances.
func markStopped(w node.World, reports map[string]api.Report) node.World {
	running := runningOperations(w, reports)
	if _, answers := reports[w.LockHolder.Node]; answers && w.LockHolder.ID == "" { // an older version reports no operations
		running = append(running, w.LockHolder)
	}
	runs := func(kind string) bool {
		return slices.ContainsFunc(running, func(o api.Operation) bool { return o.Kind == kind })
	}
	if w.RestoreUnfinished() && !runs(string(api.OpRestore)) {
		w.Restoring = new(*w.Restoring)
		w.Restoring.Stopped = true
	}
	if w.MajorUpgradeUnfinished() && w.MajorIsDriven && !runs(string(api.OpUpgradeMajor)) {
		w.Major = new(*w.Major)
		w.Major.Stopped = true
	}
	return w
}

func progressVerb(isStopped bool) string {
	if isStopped {
		return "has stopped unfinished"
	}
	return "is in progress"
}
