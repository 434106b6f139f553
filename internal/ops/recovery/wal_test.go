//go:build integration || full

package recovery

import (
	"strings"
	"testing"

	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestRecoveryChecksTheData(t *testing.T) {
	r := newTestNode(t)
	r.createFakeDatabase(t, "15", 7000000000000000001)
	for lsn, want := range map[uint64]bool{0: true, 0x3000060: false} {
		record := gate.Record{Owner: "n1", PromiseMS: 1, State: gate.Open,
			Acked: gate.Watermark{Position: gate.Position{Timeline: 1, LSN: lsn}}}
		got := r.checkWatermark(node.CommitCoverage{Complete: true}, map[string][]byte{r.n.GateKey(): []byte(record.Encode())})
		if got.Complete != want {
			t.Errorf("no WAL, and the watermark %X: %+v", lsn, got)
		}
	}
	r.deps.StartFailure = func() string { return "a library is missing" }
	if got := r.databaseProblem(); !strings.Contains(got, "cannot start") || !strings.Contains(got, "a library is missing") {
		t.Errorf("after a failed start: %q", got)
	}
}

func TestTimelineDistance(t *testing.T) {
	first := timelineDistance("n1", []cluster.Member{{Name: "n2", Role: cluster.RoleData}})
	second := timelineDistance("n2", []cluster.Member{{Name: "n1", Role: cluster.RoleData}})
	if first < timelinesPerSide || second-first < timelinesPerSide {
		t.Errorf("the two sides skip %d and %d timelines", first, second)
	}
}
