package gatekeeper

import (
	"testing"

	"pgha/internal/gate"
	"pgha/internal/pg/postgres"
)

func TestProcessState(t *testing.T) {
	lastPrimary := postmaster{PID: 7, Started: 100}
	for _, tt := range []struct {
		name       string
		probe      postgres.Probe
		state      gate.ProcessState
		wasPrimary bool
	}{
		{"a replica", postgres.Probe{Kind: postgres.Recovery, PID: 7, Started: 100}, gate.Recovery, false},
		{"it does not let pgha in", postgres.Probe{Kind: postgres.Unknown, PID: 7, Started: 100}, gate.Primary, false},
		{"nor does another run of it", postgres.Probe{Kind: postgres.Unknown, PID: 7, Started: 101},
			gate.ProcessState(postgres.Unknown), false},
		{"it hangs", postgres.Probe{Kind: postgres.Hung, PID: 7, Started: 100}, gate.Hung, true},
		{"one hangs of which nothing is known", postgres.Probe{Kind: postgres.Hung, PID: 8, Started: 100}, gate.Hung, false},
		{"there is none", postgres.Probe{Kind: postgres.Gone}, gate.Gone, false},
	} {
		if state, wasPrimary := processState(tt.probe, lastPrimary); state != tt.state || wasPrimary != tt.wasPrimary {
			t.Errorf("%s: %s, %v", tt.name, state, wasPrimary)
		}
	}
	if state, _ := processState(postgres.Probe{Kind: postgres.Unknown}, postmaster{}); state == gate.Primary {
		t.Error("without a postmaster it seems to take writes")
	}
}
