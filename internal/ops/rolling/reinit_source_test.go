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
