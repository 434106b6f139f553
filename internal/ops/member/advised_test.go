package member

import (
	"testing"

	"pgha/tests/checks/recoverymodel"
)

func TestAdvisedReplacementIsAccepted(t *testing.T) {
	for _, a := range recoverymodel.Advised(t, "pgha member replace") {
		name, status := a.LastArgument(), a.State.Status(a.Node)
		o := replaceObservation{leaveObservation: observeLeave(a.State.World(), status, name), name: name,
			self: name == a.Node, owner: name == a.State.Primary}
		o.reachable = !o.unreachable
		for _, m := range status.Members {
			o.known = append(o.known, m.Name)
		}
		if err := decideReplace(o); err != nil || !a.State.HasQuorum() {
			t.Fatalf("%+v: %v", a, err)
		}
	}
}
