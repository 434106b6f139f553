package rolling

import (
	"context"
	"testing"

	"pgha/api"
)

func TestRepairAwaitsStatusOfVerifiedNodes(t *testing.T) {
	var calls int
	status := func(context.Context) api.Status {
		calls++
		s := api.Status{Conditions: api.Conditions{api.CodeDataDamaged.New("damaged", "").On("n3")}}
		if calls == 1 {
			s.Conditions = append(s.Conditions, api.CodeChecksumFailures.New("an old sample", "").On("n2"))
		}
		return s
	}
	awaitRepairedStatus(t.Context(), status, api.DataReport{Nodes: []api.NodeData{{Node: "n2"}, {Node: "n3", NotVerified: "stopped"}}})
	if calls != 2 {
		t.Errorf("it read the status %d times, want 2", calls)
	}
}
