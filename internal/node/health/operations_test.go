package health

import (
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestPhaseIsInProgressOnlyWhileAnOperationRuns(t *testing.T) {
	restore := api.Operation{ID: "a", Kind: "restore", Node: "n1"}
	released := api.Operation{Kind: "restore", Node: "n1"}
	for name, c := range map[string]struct {
		lock    api.Operation
		reports map[string]api.Report
		stopped bool
	}{
		"running":                    {restore, map[string]api.Report{"n1": {Operations: []api.Operation{restore}}}, false},
		"another operation runs":     {api.Operation{}, map[string]api.Report{"n1": {Operations: []api.Operation{{Kind: "config"}}}}, true},
		"the lock of a dead daemon":  {restore, map[string]api.Report{"n1": {}}, true},
		"running on an older node":   {released, map[string]api.Report{"n1": {}}, false},
		"the older node is now down": {released, nil, true},
	} {
		w := node.World{Members: []cluster.Member{{Name: "n1"}}, LockHolder: c.lock, Restoring: &api.Restoring{}}
		if got := markStopped(w, c.reports).Restoring.Stopped; got != c.stopped || w.Restoring.Stopped {
			t.Errorf("%s: stopped: %t; in the shared state: %t", name, got, w.Restoring.Stopped)
		}
	}
}
