package notify

import (
	"testing"
	"time"

	"pgha/api"
)

func TestRemoteNodeReportsOnlyALostSite(t *testing.T) {
	for activeAnswers, want := range map[bool]string{true: "", false: "PROBLEM@30s"} {
		remote := func(w *world) { w.status.Members[0].Reachable, w.status.Members[1].Remote = activeAnswers, true }
		got, noPing := simulate(2*time.Hour, remote, raise(api.CodeQuorumLost, ""), raise(api.CodeMemberUnreachable, "n2"))
		if got != want || noPing != 2*time.Hour {
			t.Errorf("active site answers: %t: %q, no ping for %s", activeAnswers, got, noPing)
		}
	}
}

func TestResolvedOutageDoesNotRepeatItsCause(t *testing.T) {
	m := conditionsMessage(api.Status{Cluster: "c", Leader: "r1"}, kindResolved,
		api.Conditions{api.CodeQuorumLost.New("site main does not answer", "")})
	if want := "[c] RESOLVED: the outage; r1 accepts writes"; m.Title != want {
		t.Errorf("got %q, want %q", m.Title, want)
	}
}
