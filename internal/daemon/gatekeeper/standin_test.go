package gatekeeper

import (
	"testing"

	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

func TestDecideStandIn(t *testing.T) {
	for name, c := range map[string]struct {
		probe postgres.Probe
		want  standInAction
	}{
		"named":             {postgres.Probe{Kind: postgres.Primary, NamesStandIn: true}, standInRun},
		"asynchronous":      {postgres.Probe{Kind: postgres.Primary}, standInStop},
		"busy checkpointer": {postgres.Probe{Kind: postgres.Primary, SyncWaiting: 1}, standInRequest},
		"synchronous":       {postgres.Probe{Kind: postgres.Primary, SyncWaiting: 1, StandbyNames: "n2"}, standInStop},
		"strict":            {postgres.Probe{Kind: postgres.Primary, SyncWaiting: 1, StandbyNames: patroni.AbsentStandby}, standInStop},
		"copied setting":    {postgres.Probe{Kind: postgres.Recovery, NamesStandIn: true}, standInStop},
		"shutdown":          {postgres.Probe{Kind: postgres.Starting}, standInStop},
		"failed probe":      {postgres.Probe{Kind: postgres.Unknown}, standInKeep},
	} {
		if got := decideStandIn(c.probe); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
