package switchover

import (
	"testing"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/tests/checks/recoverymodel"
)

func TestAdvisedFailoverIsAccepted(t *testing.T) {
	for _, a := range recoverymodel.Advised(t, "pgha failover") {
		status := a.State.Status(a.Node)
		o := failoverObservation{serving: a.State.Primary, members: status.Members,
			commits: gate.Commits{Last: a.State.Last, Standbys: a.State.World().View.Sync.Standbys}}
		plan, err := decideFailover(o, api.FailoverRequest{Target: a.Node, AllowDataLoss: a.HasFlag("--allow-data-loss")})
		if err != nil || plan.Alternative != "" || !a.State.HasQuorum() {
			t.Fatalf("%+v: %v, %q", a, err, plan.Alternative)
		}
	}
}
