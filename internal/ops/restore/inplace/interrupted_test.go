package inplace

import "testing"

func TestDecideInterrupted(t *testing.T) {
	at := func(id string, p phase) restoreState { return restoreState{Current: &operation{ID: id, Phase: p}} }
	for name, c := range map[string]struct {
		request
		want step
	}{
		"finished meanwhile":   {request{}, stepDone},
		"another restore":      {request{restoreState: at("2", phaseSwap)}, stepDone},
		"the old data serves":  {request{restoreState: at("1", phaseStopReplicas)}, stepAbort},
		"before the swap":      {request{restoreState: at("1", phaseRestore)}, stepResume},
		"during the swap":      {request{restoreState: at("1", phaseSwap)}, stepResume},
		"the new data serves":  {request{restoreState: at("1", phaseFollow)}, stepResume},
		"failover is paused":   {request{restoreState: at("1", phaseSwap), paused: true}, ""},
		"its node was removed": {request{restoreState: at("1", phaseSwap), nodeRemoved: true}, ""},
		"a node is still off":  {request{restoreState: at("1", phaseRestore), unreachable: []string{"n1"}}, ""},
	} {
		if got := decideInterrupted(c.request, "1"); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
