package rolling

import (
	"testing"

	"pgha/api"
	"pgha/internal/ops/switchover"
)

func TestDiscardSparesReplicaThatIsAhead(t *testing.T) {
	for isAhead, refusal := range map[bool]string{false: "", true: "repeat without --discard"} {
		o := switchover.Observation{Leader: "n1", Members: healthyMembers()}
		o.Members[1].Ahead = isAhead
		checkRefusal(t, askToReplace(o, api.DataState{}, api.ReinitRequest{Node: "n2", Discard: true}).Refusal(), refusal)
	}
}

func TestDiscardNeedsVerifiablePrimary(t *testing.T) {
	for _, c := range []struct {
		version string
		discard bool
		refusal string
	}{{api.Version, true, ""}, {"v0.0.1", false, ""}, {"v0.0.1", true, "run the command on n1, or omit --discard"}} {
		o := switchover.Observation{Leader: "n1", Members: healthyMembers()}
		o.Members[0].Version = c.version
		checkRefusal(t, decideVerifiable(o, api.ReinitRequest{Node: "n2", Discard: c.discard}), c.refusal)
		o.Members[0].Reachable = false
		checkRefusal(t, decideVerifiable(o, api.ReinitRequest{Node: "n2", Discard: c.discard}), "")
	}
}

func TestReinitMarksDataThatThePrimaryMayLack(t *testing.T) {
	for name, tc := range map[string]struct {
		state   api.DataDirState
		version string
		want    bool
	}{
		"an intact replica":             {api.DataDirPresent, api.Version, false},
		"a broken one":                  {api.DataDirBroken, api.Version, true},
		"a version that lacks the mark": {api.DataDirBroken, "0.0.1", false},
	} {
		from := copySource{Observation: switchover.Observation{Leader: "n1", Members: healthyMembers()}}
		from.Members[1].DataDir.State, from.Members[1].Version = tc.state, tc.version
		if got := newSetAsideRequest(from, api.DataState{}, api.ReinitRequest{Node: "n2"}); got.Keep != tc.want {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
