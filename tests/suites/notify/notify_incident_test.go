//go:build full && extended

package notify

import (
	"slices"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
)

func TestLostHostIsOneIncident(t *testing.T) {
	r := newNotifyCluster(t)
	r.MustRun(t, "n1", r.addArgs(t, "webhook", "webhook")...)
	lost := r.AwaitHealthy(t).Leader
	clustertest.Must(t, r.PowerOff(lost))
	problem := r.awaitMessage(t, "webhook", "PROBLEM: "+lost+" does not answer", "Consequence", "commits_at_risk", "node_loss_uncovered")
	clustertest.Must(t, r.PowerOn(t.Context(), lost))
	resolved := r.awaitMessage(t, "webhook", "RESOLVED: "+lost+" does not answer")
	if !slices.EqualFunc(problem.Conditions, resolved.Conditions, func(a, b api.Condition) bool { return a.Key() == b.Key() }) {
		t.Errorf("reported %v, but resolved %v", problem.Conditions, resolved.Conditions)
	}
	if got := slices.Concat(r.received("webhook", "PROBLEM"), r.received("webhook", "RESOLVED")); len(got) != 2 {
		t.Errorf("want one problem and one resolution, got %q", got)
	}
}
