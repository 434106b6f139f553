package rolling

import (
	"testing"

	"pgha/internal/ops/switchover"
	"pgha/tests/checks/recoverymodel"
)

func TestAdvisedReinitIsAccepted(t *testing.T) {
	for _, a := range recoverymodel.Advised(t, "pgha reinit") {
		o := switchover.Observation{Leader: a.State.Primary}
		for _, m := range a.State.Status(a.Node).Members {
			o.Members = append(o.Members, switchover.Member{MemberStatus: m})
		}
		if err := decideReinit(o, a.LastArgument()); err != nil {
			t.Fatalf("%+v: %v", a, err)
		}
	}
}
