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
