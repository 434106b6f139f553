package member

import (
	"testing"

	"pgha/tests/checks/recoverymodel"
)

// Whenever pgha status advises the operator to replace a member, that command must be able to succeed.
func TestAdvisedReplacementIsAccepted(t *testing.T) {
	for _, advice := range recoverymodel.Advised(t, "pgha member replace") {
		if !advice.State.HasQuorum() {
			t.Fatalf("status advises %q, but the command needs an etcd quorum and there is none: %+v", advice.Command, advice)
		}
		if err := decideReplace(observeAdvisedReplacement(advice)); err != nil {
			t.Fatalf("status advises %q, but the command refuses: %v\n%+v", advice.Command, err, advice)
		}
	}
}

// observeAdvisedReplacement returns what the advised command would observe on the node that runs it.
func observeAdvisedReplacement(advice recoverymodel.Advice) replaceObservation {
	replaced := advice.LastArgument()
	status := advice.State.Status(advice.Node)
	leave := observeLeave(advice.State.World(), status, replaced)
	o := replaceObservation{
		leaveObservation: leave,
		name:             replaced,
		self:             replaced == advice.Node,
		owner:            replaced == advice.State.Primary,
		reachable:        !leave.unreachable,
	}
	for _, m := range status.Members {
		o.known = append(o.known, m.Name)
	}
	return o
}
