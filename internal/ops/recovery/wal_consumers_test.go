package recovery

import (
	"testing"

	"pgha/internal/model/cluster"
)

func TestEndangeredSlots(t *testing.T) {
	fork := dataStep{fork: true}
	for name, tc := range map[string]struct {
		source               sourceState
		hasEveryCommit, want bool
	}{
		"ordinary promotion": {sourceState{}, true, false},
		"lost commits":       {sourceState{}, false, true},
		"new timeline":       {sourceState{data: fork}, true, true},
		"detached copy":      {sourceState{data: fork, detached: true}, false, false},
		"a restore follows":  {sourceState{lacksData: true}, false, false},
	} {
		if got := tc.source.endangeredSlots(cluster.Settings{Slots: []string{"barman"}}, tc.hasEveryCommit); (len(got) > 0) != tc.want {
			t.Errorf("%s: got the slots %q", name, got)
		}
	}
}
